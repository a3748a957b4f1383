# For promtool: a sample a minute; no alert fires at the first moment, and just this one at the second.
rule_files: [../../../../packaging/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'patroni_primary{job="j",scope="s",instance="a"}', values: 1x9 0x20}
      - {series: 'patroni_standby_leader{job="j",scope="s",instance="a"}', values: 0x30}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="RegentNoPrimary"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_master{job="j",scope="s",instance="a"}', values: 0x30}
      - {series: 'patroni_standby_leader{job="j",scope="s",instance="a"}', values: 1x9 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="RegentNoPrimary"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_primary{job="j",scope="s",instance="a"}', values: 1x30}
      - {series: 'patroni_primary{job="j",scope="s",instance="b"}', values: 1x30}
      - {series: 'patroni_postgres_running{job="j",scope="s",instance="a"}', values: 1x30}
      - {series: 'patroni_postgres_running{job="j",scope="s",instance="b"}', values: 0x1 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m}
      - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="RegentTwoPrimaries"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_postgres_running{job="j",scope="s",instance="a"}', values: 0x30}
      - {series: 'patroni_postgres_state{job="j",scope="s",instance="a"}', values: 4x9 14x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="RegentPostgresDown"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'up{job="j",scope="s",instance="a"}', values: 1x9 0x20}
      - {series: 'patroni_version{job="j",scope="s",instance="a"}', values: 1x9 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentAgentSilent"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_dcs_last_seen{job="j",scope="s",instance="a"}', values: 0+60x9 540x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="RegentStoreSilent"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_replica{job="j",scope="s",instance="a"}', values: 1x30}
      - {series: 'patroni_postgres_streaming{job="j",scope="s",instance="a"}', values: 1x9 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentNotStreaming"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_xlog_location{job="j",scope="s",instance="a"}', values: 1+200000000x30}
      - {series: 'patroni_xlog_replayed_location{job="j",scope="s",instance="a"}', values: 0x30}
      - {series: 'patroni_xlog_replayed_location{job="j",scope="s",instance="b"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m}
      - {expr: *firing, eval_time: 16m, exp_samples: [{labels: '{alertname="RegentLagging"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_postgres_timeline{job="j",scope="s",instance="a"}', values: 1 1 0 1x16 2x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentPrimaryChanged"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_is_paused{job="j",scope="s",instance="a"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 59m}
      - {expr: *firing, eval_time: 60m, exp_samples: [{labels: '{alertname="RegentPaused"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_pending_restart{job="j",scope="s",instance="a"}', values: 1x1440}
    promql_expr_test:
      - {expr: *firing, eval_time: 1439m}
      - {expr: *firing, eval_time: 1440m, exp_samples: [{labels: '{alertname="RegentRestartDue"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_journal_degraded{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentJournalDegraded"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_archive_failing{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentArchiveFailing"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_archive_backlog_seconds{job="j",scope="s",instance="a"}', values: 0+60x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 6m}
      - {expr: *firing, eval_time: 7m, exp_samples: [{labels: '{alertname="RegentArchiveBacklog"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_postgres_stalled{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="RegentPostgresStalled"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_archive_gap{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="RegentArchiveGap"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_defects_total{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="RegentDefect"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_slot_losses{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="RegentSlotLostChanges"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_slot_risks{job="j",scope="s",instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 24m}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="RegentSlotWouldBeLost"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_slot_retained_bytes{job="j",scope="s",instance="a",slot="cdc"}', values: 4000000000x9 5000000000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 24m}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="RegentSlotRetainsWAL"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'patroni_replica{job="j",scope="s",instance="b"}', values: 1x40}
      - {series: 'patroni_postgres_streaming{job="j",scope="s",instance="b"}', values: 0x40}
      - {series: 'patroni_xlog_location{job="j",scope="s",instance="a"}', values: 5000000000x40}
      - {series: 'patroni_xlog_replayed_location{job="j",scope="s",instance="b"}', values: 1x40}
      - {series: 'regent_replay_delayed{job="j",scope="s",instance="b"}', values: 1x19 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 19m}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="RegentNotStreaming"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_writable{job="j",scope="s",instance="a"}', values: 0x30}
      - {series: 'regent_cluster_health{job="j",scope="s",instance="a"}', values: 0x9 3x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="RegentWritesDown"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="backup-failed",severity="warning"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="RegentBackupFailed"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="verification-failed",severity="warning"}', values: 1x9 stale}
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="verification-overdue",severity="warning"}', values: _x20 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="RegentBackupNotVerified"}', value: 1}]}
      - {expr: *firing, eval_time: 15m}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="RegentBackupNotVerified"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="data-damaged",severity="critical"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentDataDamaged"}', value: 1}]}
  - interval: 1m
    input_series: # the note of a new cluster does not count, and a change of the reporting member does not start the wait again
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="backup-missing",severity="note"}', values: 1x39 stale}
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="backup-overdue",severity="warning"}', values: _x40 1x9 stale}
      - {series: 'regent_cluster_problem{scope="s",instance="b",code="backup-unknown",severity="warning"}', values: _x50 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 39m}
      - {expr: *firing, eval_time: 69m}
      - {expr: *firing, eval_time: 70m, exp_samples: [{labels: '{alertname="RegentNoRecentBackup"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_has_successor{job="j",scope="s",instance="a"}', values: 1x9 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentNoSuccessor"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{job="j",scope="s",instance="a",code="login-refused",severity="warning",member="b"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="RegentMemberNotReady"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="certificate-expiring",severity="note",member="b"}', values: 1x9 stale}
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="certificate-expiring",severity="warning",member="b"}', values: _x10 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentCertificateExpires"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="plan-outdated",severity="warning",member="b"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="RegentPlanOutdated"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="import-stalled",severity="warning"}', values: _ 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="RegentImportStalled"}', value: 1}]}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentImportStalled"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="lock-queue",severity="warning"}', values: _ 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentLockQueue"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_pooler_follows{scope="s",instance="a",pooler="p"}', values: 1x9 0x20}
      - {series: 'regent_cluster_problem{scope="s",instance="a",code="pooler-missing",severity="warning"}', values: _x10 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="RegentPoolerLost"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{job="j",scope="s",instance="a",code="disk-full",severity="warning",member="b"}', values: 1x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="RegentProblem"}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'regent_cluster_problem{job="j",scope="s",instance="a",code="lagging",severity="warning",member="b"}', values: 1x40}
      - {series: 'patroni_xlog_location{job="j",scope="s",instance="a"}', values: 5000000x9 5000000000x30}
      - {series: 'patroni_xlog_replayed_location{job="j",scope="s",instance="b"}', values: 1x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="RegentProblem"}', value: 1}]}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="RegentLagging"}', value: 1}]}
