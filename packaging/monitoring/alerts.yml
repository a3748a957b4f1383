# Alerts for Prometheus: name this file in rule_files, and scrape the agents in a job of their own, each 15 s.
# Those on regent_cluster_problem take their thresholds and their severity from the agents' assessment, which
# `regent list` shows. They cover members that are Patronis, as long as one member runs Regent.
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
          summary: "Nobody could take over in {{ $labels.scope }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnosuccessor
      - alert: RegentMemberNotReady
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code=~"replay-paused|login-refused|would-not-start|library-missing|script-unusable|promotion-blocked|archive-unusable|read-only-default|not-checked"})
        for: 10m
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.scope }} has the problem {{ $labels.code }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentmembernotready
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
        labels: {severity: warning}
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
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="store-unreachable"})
        for: 30s
        annotations:
          summary: "Members of {{ $labels.scope }} can't reach the store"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentstoresilent
      - alert: RegentNotStreaming
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="not-streaming"})
        for: 5m
        annotations:
          summary: "The replica {{ $labels.member }} of {{ $labels.scope }} doesn't stream"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentnotstreaming
      - alert: RegentLagging
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="lagging"})
        for: 10m
        annotations:
          summary: "The replica {{ $labels.member }} of {{ $labels.scope }} is behind"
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
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="postgres-stalled"})
        for: 1m
        annotations:
          summary: "PostgreSQL on {{ $labels.member }} of {{ $labels.scope }} runs and cannot work"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentpostgresstalled
      - alert: RegentArchiveFailing
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="archive-failing"})
        for: 5m
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.scope }} cannot archive WAL"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivefailing
      - alert: RegentArchiveBacklog
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="archive-backlog"})
        for: 1m
        annotations:
          summary: "Archiving is late on {{ $labels.member }} of {{ $labels.scope }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivebacklog
      - alert: RegentArchiveGap
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="archive-gap"})
        for: 2m
        annotations:
          summary: "The WAL archive of {{ $labels.scope }} may have a gap"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentarchivegap
      - alert: RegentSlotLostChanges
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="slot-lost-changes"})
        annotations:
          summary: "A consumer of {{ $labels.scope }} has missed changes, or may have"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotlostchanges
      - alert: RegentSlotWouldBeLost
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code="slot-would-be-lost"})
        for: 15m
        annotations:
          summary: "A failover of {{ $labels.scope }} to {{ $labels.member }} may lose a slot"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotwouldbelost
      - alert: RegentSlotRetainsWAL
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code=~"slot-unread|slot-retains-wal"})
        for: 15m
        annotations:
          summary: "A slot retains much WAL on {{ $labels.member }} of {{ $labels.scope }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentslotretainswal
      - alert: RegentDefect
        expr: increase(regent_defects_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has met a defect of its own"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentdefect
      - alert: RegentProblem
        expr: >-
          max by (scope, member, code, severity) (regent_cluster_problem{severity!="note",
          code!~"no-primary|leader-unreachable|commits-blocked|suspended|two-primaries|no-successor|maintenance-mode|member-unreachable|member-not-ready|journal-failing|replay-paused|login-refused|would-not-start|library-missing|script-unusable|promotion-blocked|archive-unusable|read-only-default|not-checked|store-unreachable|not-streaming|lagging|postgres-stalled|archive-failing|archive-backlog|archive-gap|slot-lost-changes|slot-would-be-lost|slot-unread|slot-retains-wal"})
        for: 5m
        annotations:
          summary: "{{ $labels.scope }} has the problem {{ $labels.code }}"
          runbook_url: https://github.com/pgregent/regent/blob/main/docs/monitor.md#regentproblem
