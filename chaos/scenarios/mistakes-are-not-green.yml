about: Applications go on writing without a backup, because another machine has taken over or set a fence, a database is not in WAL mode, a listed machine never answers, or there is no destination. Neither `status`, `/safe`, a heartbeat nor the exit code of `seawall run` may say that all is well.
ci: true
lasts: 24s
nodes: 0
machines: mistaken
destinations:
  - { kind: directory, options: { max-lag: 21s } }
applications:
  - { language: python, database: app, rate: 3 }
faults: []
