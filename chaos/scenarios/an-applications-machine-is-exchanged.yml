about: The machine of an application is lost, and another one continues with what `seawall restore` returns, or with a copy made by `cp -a`. Then the old machine comes back with its old copy, which must be refused. A machine that is rolled back to a snapshot or loses power continues by itself.
ci: true
lasts: 50s
destinations:
  - { kind: directory, options: { upload-interval: 1s } }
applications:
  - { language: python, database: app, rate: 40 }
  - { language: node, database: orders, rate: 10 }
faults:
  - { do: exchange-machine, to: any-application-host, after: 4s, every: 11s, for: 3s }
  - { do: put-back, to: any-application-host, after: 9s, every: 8s, for: 1s }
  - { do: cut-power, to: any-application-host, after: 13s, every: 16s, for: 1s }
