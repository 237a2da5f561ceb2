about: All nodes are lost for good, and an application moves to another machine by `cp -a` after a power cut. If the next cluster refuses that copy, the operator keeps it as advised. That cluster is lost too. The old machine is the first to reach the third one, which must refuse it.
ci: true
lasts: 16s
destinations:
  - { kind: directory, options: { upload-interval: 1s } }
applications:
  - { language: python, database: app, rate: 40 }
  - { language: shell, database: orders, rate: 5 }
faults:
  - { do: { move-and-lose-cluster: { during-a-loss: true } }, to: every-node, after: 4s }
