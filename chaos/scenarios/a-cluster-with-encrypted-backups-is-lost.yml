about: The only destination is encrypted, and all nodes are lost for good, twice. The second time, an application has moved, and its old machine is the first to reach the new cluster. Without a private key, each cluster must continue the history, and refuse the old copy.
lasts: 40s
destinations:
  - { kind: directory, encrypted: true, options: { upload-interval: 1s, verify-interval: 5s } }
applications:
  - { language: python, database: app, rate: 80 }
  - { language: shell, database: orders, rate: 5 }
faults:
  - { do: lose-cluster, to: every-node, after: 12s, for: 3s }
  - { do: { move-and-lose-cluster: {} }, to: every-node, after: 26s }
