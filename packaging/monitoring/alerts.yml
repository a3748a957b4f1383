# Alerts for Prometheus: name this file in rule_files, and scrape the agents in a job of their own, each 15 s.
# Those on patroni_* work for members that are Patronis too.
groups:
  - name: regent
    rules:
      - alert: RegentNoPrimary
        expr: sum by (scope) ((patroni_primary or patroni_master) + patroni_standby_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} has no primary"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnoprimary
      - alert: RegentWritesDown
        expr: max by (scope) (regent_cluster_writable) == 0 and min by (scope) (regent_cluster_health) == 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.scope }} may not be able to write"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentwritesdown
      - alert: RegentNoSuccessor
        expr: max by (scope) (regent_cluster_has_successor) == 0 unless max by (scope) (patroni_is_paused) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "If the leader of {{ $labels.scope }} failed now, nobody would take over"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnosuccessor
      - alert: RegentMemberNotReady
        expr: >-
          max by (scope, member, code) (regent_cluster_problem{severity="warning",
          code=~"replay-paused|login-refused|would-not-start|library-missing|script-unusable|promotion-blocked|archive-unusable|read-only-default|not-checked"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.scope }} has the problem {{ $labels.code }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentmembernotready
      - alert: RegentPoolerLost
        expr: min by (scope, pooler) (regent_cluster_pooler_follows) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.pooler }} may not follow the primary of {{ $labels.scope }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentpoolerlost
      - alert: RegentPlanOutdated
        expr: max by (scope, member) (regent_cluster_problem{code=~"plan-outdated"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.scope }} has an older plan than another member"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentplanoutdated
      - alert: RegentCertificateExpires
        expr: max by (scope, member, code, severity) (regent_cluster_problem{severity!="note", code=~"certificate-expiring|certificate-expired"})
        for: 5m
        annotations:
          summary: "A certificate on {{ $labels.member }} of {{ $labels.scope }} expires soon, or has expired"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentcertificateexpires
      - alert: RegentTwoPrimaries
        expr: sum by (scope) ((patroni_primary or patroni_master) * patroni_postgres_running) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} has more than one primary"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regenttwoprimaries
      - alert: RegentPostgresDown
        expr: patroni_postgres_running == 0 unless patroni_postgres_state == 4
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "PostgreSQL on {{ $labels.instance }} doesn't answer"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentpostgresdown
      - alert: RegentAgentSilent
        expr: up == 0 and on (job) last_over_time(patroni_version[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The agent on {{ $labels.instance }} doesn't answer"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentagentsilent
      - alert: RegentStoreSilent
        expr: timestamp(patroni_dcs_last_seen) - patroni_dcs_last_seen > 30
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The store doesn't answer {{ $labels.instance }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentstoresilent
      - alert: RegentNotStreaming
        expr: patroni_replica == 1 and patroni_postgres_streaming == 0 unless regent_replay_delayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica {{ $labels.instance }} doesn't stream"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnotstreaming
      - alert: RegentLagging
        expr: max by (scope) (patroni_xlog_location) - on (scope) group_right () (patroni_xlog_replayed_location > 0 unless regent_replay_delayed == 1) > 2 ^ 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The replica {{ $labels.instance }} is over 1 GB behind"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentlagging
      - alert: RegentPrimaryChanged
        expr: max by (scope) (patroni_postgres_timeline) > max by (scope) (max_over_time(patroni_postgres_timeline[1d] offset 10m) > 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} has a new primary"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentprimarychanged
      - alert: RegentPaused
        expr: max by (scope) (patroni_is_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} is in maintenance mode, and does not fail over"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentpaused
      - alert: RegentRestartDue
        expr: patroni_pending_restart == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Settings of {{ $labels.instance }} wait for a restart"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentrestartdue
      - alert: RegentJournalDegraded
        expr: regent_journal_degraded == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The journal of {{ $labels.instance }} can't be written"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentjournaldegraded
      - alert: RegentPostgresStalled
        expr: regent_postgres_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "PostgreSQL on {{ $labels.instance }} runs and cannot work"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentpostgresstalled
      - alert: RegentArchiveFailing
        expr: regent_archive_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot archive WAL"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivefailing
      - alert: RegentArchiveBacklog
        expr: regent_archive_backlog_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "WAL on {{ $labels.instance }} has waited for the archive for over five minutes"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivebacklog
      - alert: RegentArchiveGap
        expr: regent_archive_gap == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The WAL archive of {{ $labels.scope }} may have a gap"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivegap
      - alert: RegentBackupFailed
        expr: max by (scope) (regent_cluster_problem{code=~"backup-failed"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.scope }} has failed"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentbackupfailed
      - alert: RegentDataDamaged
        expr: max by (scope) (regent_cluster_problem{code=~"data-damaged"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A backup of {{ $labels.scope }} has found damaged pages"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentdatadamaged
      - alert: RegentNoRecentBackup
        expr: max by (scope) (regent_cluster_problem{severity="warning", code=~"backup-overdue|backup-missing|backup-unknown"})
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} is not known to have a recent backup"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnorecentbackup
      - alert: RegentBackupNotVerified
        expr: max by (scope) (regent_cluster_problem{code=~"verification-failed|verification-overdue"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The verification of the backups of {{ $labels.scope }} has failed, or is overdue"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentbackupnotverified
      - alert: RegentSlotLostChanges
        expr: max by (scope) (regent_slot_losses) > 0
        labels: {severity: critical}
        annotations:
          summary: "A logical consumer of {{ $labels.scope }} has missed changes, or may have"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotlostchanges
      - alert: RegentSlotWouldBeLost
        expr: max by (scope) (regent_slot_risks) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A failover of {{ $labels.scope }} may lose a logical slot"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotwouldbelost
      - alert: RegentSlotRetainsWAL
        expr: regent_slot_retained_bytes > 2 ^ 32
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The slot {{ $labels.slot }} keeps over 4 GB of WAL on {{ $labels.instance }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotretainswal
      - alert: RegentImportStalled
        expr: max by (scope, code) (regent_cluster_problem{code=~"import-stalled|import-lagging"})
        labels: {severity: warning}
        annotations:
          summary: "An import into {{ $labels.scope }} has stalled or falls behind, and its source keeps WAL"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentimportstalled
      - alert: RegentLockQueue
        expr: max by (scope, member) (regent_cluster_problem{code=~"lock-queue"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Sessions on {{ $labels.member }} of {{ $labels.scope }} stand in a queue behind a lock"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentlockqueue
      - alert: RegentDefect
        expr: increase(regent_defects_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has met a defect of its own"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentdefect
      # The problems of `regent list` that have no alert above. Three have one only for their worst form.
      - alert: RegentProblem
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code!~"no-primary|leader-unreachable|commits-blocked|suspended|two-primaries|no-successor|maintenance-mode|member-unreachable|member-not-ready|journal-failing|certificate-expiring|certificate-expired|pooler-missing|pooler-failing|replay-paused|login-refused|would-not-start|library-missing|script-unusable|promotion-blocked|archive-unusable|read-only-default|not-checked|store-unreachable|not-streaming|archive-failing|archive-backlog|archive-gap|backup-failed|backup-overdue|backup-missing|backup-unknown|verification-failed|verification-overdue|data-damaged|slot-lost-changes|slot-would-be-lost|slot-retains-wal|plan-outdated|import-stalled|import-lagging|lock-queue"}
          unless on (scope, code) (
          label_replace(ALERTS{alertname="RegentLagging"}, "code", "lagging", "", "") or
          label_replace(ALERTS{alertname="RegentPostgresStalled"}, "code", "postgres-stalled", "", "") or
          label_replace(ALERTS{alertname="RegentSlotRetainsWAL"}, "code", "slot-unread", "", "")))
        for: 5m
        annotations:
          summary: "{{ $labels.scope }} has the problem {{ $labels.code }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentproblem
