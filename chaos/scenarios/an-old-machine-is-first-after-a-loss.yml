about: An application moves to another machine, and all nodes are lost for good. The old machine is the first to reach the new cluster, which must learn from the destinations that its copy is old.
ci: true
lasts: 16s
destinations:
  - { kind: directory, options: { upload-interval: 1s } }
applications:
  - { language: python, database: app, rate: 40 }
  - { language: shell, database: orders, rate: 5 }
faults:
  - { do: { move-and-lose-cluster: {} }, to: every-node, after: 4s }
