about: Another machine starts with a snapshot of an application's disk that is only a few seconds old, while the original is off. It must be refused, and the original must continue by itself.
ci: true
lasts: 30s
destinations:
  - { kind: directory, options: { upload-interval: 1s } }
applications:
  - { language: python, database: app, rate: 40 }
faults:
  - { do: clone-disk, to: any-application-host, after: 4s, every: 10s, for: 1s }
