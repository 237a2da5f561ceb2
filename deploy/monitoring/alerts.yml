# Alerts for Prometheus: the job that scrapes a cluster's nodes is called `seawall`, or begins with that if there are several
# clusters. What to do is in docs/errors.md. `critical`: writes are not safe, or are about to be refused; `warning`: the
# cluster carries on, a part of it does not. Many counters are not there before they first count, which is no increase to
# Prometheus: `… unless … offset …` is for that.
groups:
  - name: seawall-cluster
    rules:
      # These two are the verdict of `seawall status`. The other rules help to find the cause, or warn early.
      - alert: SeawallNotSafe
        expr: min by (job) (seawall_safe + seawall_at_risk) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: the databases are not safe"
          description: "The first line of `seawall status` says why, and what to do. See docs/health.md."

      - alert: SeawallAtRisk
        expr: max by (job) (seawall_at_risk) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: the databases are backed up, but something needs attention"
          description: "The first line of `seawall status` says what, and what to do. See docs/health.md."

      - alert: SeawallNodeDown
        expr: up{job=~"seawall.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "A majority goes on without it; start it again before another one stops. See docs/how-to/lose-a-machine.md."

      # Of the nodes that are left, and of those that are known to be gone: a node that is cut off still believes in its leader.
      - alert: SeawallNoMajority
        expr: (sum by (job) (seawall_ready) or 0 * count by (job) (up{job=~"seawall.*"})) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no node hears a majority"
          description: "Nothing is acknowledged; applications go on and their WAL files grow. Start the nodes again, and look at the network between them. See docs/how-to/lose-a-majority.md."

      - alert: SeawallNodeNotReady
        expr: seawall_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, and does not take part"
          description: "It hears no majority, or does not keep up with the log: its /readyz says which. It does not count when another node stops."

      - alert: SeawallElections
        expr: max by (job) (increase(seawall_raft_term[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: leaders change again and again"
          description: "Round trips above 150 ms, starved processors or slow disks do that."

      - alert: SeawallNodeBehind
        expr: (max by (job) (seawall_raft_applied_index) - on (job) group_right () seawall_raft_applied_index) > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind"
          description: "It does not count for a majority until it has caught up: look at its disk and its network."

      - alert: SeawallSlowLog
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(seawall_log_batch_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: a batch of the log takes {{ $value | humanizeDuration }}"
          description: "Its disk is slow to sync. If a majority is as slow, every acknowledgement is."

      - alert: SeawallClockAhead
        expr: seawall_clock_ahead_seconds > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the clock is {{ $value | humanizeDuration }} ahead"
          description: "Look at its NTP. Restores to a time go by these clocks."

      - alert: SeawallStampsFarAhead
        expr: increase(seawall_stamps_far_ahead_total[15m]) > 0 or (seawall_stamps_far_ahead_total unless seawall_stamps_far_ahead_total offset 15m) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: clocks of the cluster stepped back"
          description: "Commits came with times more than a minute ahead of the cluster's. Look at the NTP of all nodes."

      - alert: SeawallCertificateEnds
        expr: seawall_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: its certificate ends in {{ $value | humanizeDuration }}"
          description: "Nobody talks to it after that, and those of the other nodes may end on the same day. See docs/nodes/certificates.md, Renewing."

  - name: seawall-agents
    rules:
      # Of all nodes, as only the leader knows. An agent that stopped in good order is not gone.
      - alert: SeawallAgentGone
        expr: max by (job, database) (seawall_agent_gone_seconds) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.database }} has had no agent for {{ $value | humanizeDuration }}"
          description: "What its application commits is on no node. `seawall status` says on which host it was. See docs/errors.md."

      - alert: SeawallAgentBehind
        expr: max by (job, database) (seawall_agent_behind_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.database }}: its agent is {{ $value | humanizeDuration }} behind"
          description: "What was committed since is on no node yet, and the WAL file grows. The agent's log says what it waits for."

  - name: seawall-disk
    rules:
      - alert: SeawallDiskFilling
        expr: seawall_disk_free_bytes < 2 * seawall_disk_reserve_bytes
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B are free, less than twice the reserve"
          description: "Below the reserve appends are refused. Make room or raise disk.budget; see docs/disk-space.md."

      - alert: SeawallAppendsRefused
        expr: seawall_appends_refused_for_space == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses appends for want of room"
          description: "If it leads, agents wait and applications' WAL files grow. Make room or raise disk.budget."

      - alert: SeawallDiskFull
        expr: seawall_log_waits_for_room == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the disk has nothing left"
          description: "The node acknowledges nothing and does not vote until there is room."

      - alert: SeawallLogDamaged
        expr: increase(seawall_log_payloads_mended_total[1h]) > 0 or (seawall_log_payloads_mended_total unless seawall_log_payloads_mended_total offset 1h) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the disk lost or changed bytes of the log"
          description: "Another node's copy is used. Check the disk, replace it when this comes again."

      - alert: SeawallLogLost
        expr: increase(seawall_log_payloads_lost_total[1h]) > 0 or (seawall_log_payloads_lost_total unless seawall_log_payloads_lost_total offset 1h) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: an entry of the log is damaged on every node that held it"
          description: "A destination shows a gap there. Check the disks of all nodes."

      - alert: SeawallImageQuarantined
        expr: seawall_image_quarantined == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the copy of {{ $labels.database }} is damaged, and no other was taken in yet"
          description: "In general another node's is taken in within minutes. Check the disk, and that the other nodes answer."

  - name: seawall-destinations
    rules:
      - alert: SeawallDestinationBehind
        expr: seawall_destination_lag_seconds > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.database }} at {{ $labels.destination }} is {{ $value | humanizeDuration }} behind"
          description: "What it lacks is on a majority of the nodes only. `seawall status` shows its last error."

      - alert: SeawallDestinationFails
        expr: increase(seawall_destination_errors_total[15m]) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.database }}: {{ $labels.destination }} refuses uploads or cannot be reached"
          description: "`seawall status` shows its last error. Other destinations and acknowledgements do not wait for it."

      - alert: SeawallDestinationKeepsLog
        expr: sum by (job, instance, destination) (seawall_destination_backlog_bytes) > on (job, instance) group_left () 0.15 * seawall_disk_budget_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.destination }} keeps {{ $value | humanize1024 }}B of the log"
          description: "At disk.destination-share of the budget (25 % by default) it is detached, and its history gets a gap."

      - alert: SeawallDestinationDetached
        expr: seawall_destination_detached == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.database }} is detached from {{ $labels.destination }}"
          description: "Its history has a gap. Mend the destination: it gets what changed meanwhile as one step."

      - alert: SeawallDestinationNotVerified
        expr: time() - max by (job, database, destination) (seawall_destination_verified_timestamp_seconds) > 3 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.database }} at {{ $labels.destination }} was verified {{ $value | humanizeDuration }} ago"
          description: "It cannot be listed or read; the leader's log says why. With a verify-interval above a day, raise this limit."

      - alert: SeawallDestinationDamaged
        expr: max by (job, database, destination) (seawall_destination_damaged_objects) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.database }}: {{ $value }} objects at {{ $labels.destination }} are damaged beyond repair"
          description: "Neither the nodes nor another destination has them. See docs/errors.md."

      - alert: SeawallVerificationFails
        expr: increase(seawall_destination_verification_failures_total[1d]) > 0 or (seawall_destination_verification_failures_total unless seawall_destination_verification_failures_total offset 1d) > 0
        labels: { severity: warning }
        annotations:
          summary: "A verification of {{ $labels.database }} at {{ $labels.destination }} found a problem that remains"
          description: "`seawall status` shows which. See docs/errors.md."

      - alert: SeawallDestinationHealed
        expr: increase(seawall_destination_healed_objects_total[1d]) > 0 or (seawall_destination_healed_objects_total unless seawall_destination_healed_objects_total offset 1d) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.destination }} had {{ $labels.kind }} objects of {{ $labels.database }}, which were replaced"
          description: "Nothing has to be done now; a destination that does this again should be looked at."

      - alert: SeawallRetentionFails
        expr: increase(seawall_destination_retention_errors_total[6h]) > 3
        labels: { severity: warning }
        annotations:
          summary: "What has expired at {{ $labels.destination }} cannot be deleted"
          description: "Nothing is at risk, but it costs room: look at the permissions of the nodes' credentials there."
