about: A second cluster is started with the same configuration and a copy of the database, and both use the same destinations. The copy must be refused, with advice. The first cluster must keep its receipts and its history.
lasts: 40s
insecure: true
destinations:
  - { kind: directory, options: { upload-interval: 1s, level-1-interval: 5s, level-2-interval: 15s } }
  - { kind: sftp, options: { upload-interval: 2s, level-1-interval: 10s } }
applications:
  - { language: python, database: app, rate: 40 }
faults:
  - { do: double-cluster, to: agent-app, after: 5s, for: 20s }
