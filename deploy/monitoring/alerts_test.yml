# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: A cluster in order raises no alert
    interval: 1m
    input_series:
      - {series: 'weir_leader{instance="a"}', values: 1x60}
      - {series: 'weir_leader{instance="b"}', values: 0x60}
      - {series: 'up{job="weir",instance="a"}', values: 1x30 0 1x30}
      - {series: 'up{job="node",namespace="other",instance="z"}', values: 0x60}
      - {series: 'weir_weirjob_condition{weirjob="orders",condition="Ready",reason="Running"}', values: 1x60}
      - {series: 'leader_election_master_status{name="weir-operator",instance="d"}', values: 1x60}
      - {series: 'leader_election_master_status{name="weir-operator",instance="e"}', values: 0x60}
      # A year of ten is left, and eight hours of a day.
      - {series: 'weir_certificate_remaining_seconds{certificate="authority"}', values: 31536000x60}
      - {series: 'weir_certificate_lifetime_seconds{certificate="authority"}', values: 315360000x60}
      - {series: 'weir_certificate_remaining_seconds{certificate="process"}', values: 28800x60}
      - {series: 'weir_certificate_lifetime_seconds{certificate="process"}', values: 86400x60}
      - {series: 'weir_job_running{job="orders"}', values: 1x60}
      - {series: 'weir_job_restarts_total{job="orders"}', values: 2x60}
      - {series: 'weir_job_missing_slots{job="orders"}', values: 0x60}
      - {series: 'weir_job_last_checkpoint_age_seconds{job="orders"}', values: 10x60}
      # One savepoint takes half an interval longer, and another job has just been started after a week.
      - {series: 'weir_job_scheduled_savepoint_age_seconds{job="orders"}', values: 1800+60x60}
      - {series: 'weir_job_scheduled_savepoint_interval_seconds{job="orders"}', values: 3600x60}
      - {series: 'weir_job_scheduled_savepoint_age_seconds{job="refunds"}', values: _x50 604800+60x10}
      - {series: 'weir_job_scheduled_savepoint_interval_seconds{job="refunds"}', values: _x50 3600x10}
      # One job is covered, and another has been building its copies for 25 minutes.
      - {series: 'weir_job_copies_uncovered_hosts{job="orders"}', values: 0x60}
      - {series: 'weir_job_copies_uncovered_hosts{job="refunds"}', values: 3x20 0x13 1x25}
      - {series: 'weir_job_checkpoints_total{job="orders",result="failed"}', values: 0x60}
      - {series: 'weir_operator_transaction_timeout_seconds{job="orders",operator="out"}', values: 800x60}
      - {series: 'weir_operator_retained_log_bytes{job="orders",operator="in"}', values: 50000000x60}
      - {series: 'weir_operator_backpressured_seconds_total{job="orders",operator="in"}', values: 0+12x60}
      - {series: 'weir_operator_subtasks{job="orders",operator="in"}', values: 2x60}
      - {series: 'weir_operator_lag_records{job="orders",operator="in"}', values: 50000-10x60}
      - {series: 'weir_operator_watermark_lag_seconds{job="orders",operator="in"}', values: 5x60}
      - {series: 'weir_operator_late_records_dropped_total{job="orders",operator="hourly"}', values: 7x60}
      - {series: 'weir_taskmanager_connected{instance="c"}', values: 1x60}
      - {series: 'weir_etcd_request_failures_total{instance="a"}', values: 3x60}
      - {series: 'weir_process_resident_memory_bytes{instance="c"}', values: 50x60}
      - {series: 'weir_process_memory_limit_bytes{instance="c"}', values: 100x60}
      - {series: 'weir_process_open_fds{instance="c"}', values: 50x60}
      - {series: 'weir_process_max_fds{instance="c"}', values: 100x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}
  - name: Each alert is raised
    interval: 1m
    input_series:
      - {series: 'weir_leader{instance="a"}', values: 0x60}
      - {series: 'up{job="weir",instance="b"}', values: 0x60}
      - {series: 'weir_job_failed{job="refunds",job_id="1"}', values: 1x60}
      - {series: 'weir_weirjob_condition{weirjob="orders",condition="Degraded",reason="JobLost"}', values: 1x60}
      - {series: 'leader_election_master_status{name="weir-operator"}', values: 1x30 stale}
      - {series: 'weir_certificate_remaining_seconds{certificate="authority"}', values: 1728000x60}
      - {series: 'weir_certificate_lifetime_seconds{certificate="authority"}', values: 315360000x60}
      - {series: 'weir_certificate_remaining_seconds{certificate="process"}', values: 3600x60}
      - {series: 'weir_certificate_lifetime_seconds{certificate="process"}', values: 86400x60}
      - {series: 'weir_job_running{job="orders"}', values: 0x60}
      - {series: 'weir_job_restarts_total{job="orders"}', values: 0+1x60}
      - {series: 'weir_job_missing_slots{job="orders"}', values: 2x60}
      - {series: 'weir_job_last_checkpoint_age_seconds{job="orders"}', values: 0+60x60}
      - {series: 'weir_job_checkpoints_total{job="orders",result="failed"}', values: 0+1x60}
      - {series: 'weir_job_checkpoint_damaged_files{job="orders"}', values: 1x60}
      - {series: 'weir_job_checkpoint_damaged_files{job="repaired"}', values: 0x57 1x2}
      - {series: 'weir_job_checkpoint_verification_overdue_seconds{job="orders"}', values: 86400+60x60}
      - {series: 'weir_job_scheduled_savepoint_age_seconds{job="orders"}', values: 5400+60x60}
      - {series: 'weir_job_scheduled_savepoint_interval_seconds{job="orders"}', values: 3600x60}
      - {series: 'weir_job_copies_uncovered_hosts{job="orders"}', values: 1x60}
      - {series: 'weir_operator_transaction_timeout_seconds{job="orders",operator="out"}', values: 100x60}
      - {series: 'weir_operator_retained_log_bytes{job="orders",operator="in"}', values: 20000000000x60}
      - {series: 'weir_job_waiting_seconds{job="orders",operator="out",kind="sink"}', values: 0+60x60}
      - {series: 'weir_job_call_seconds{job="orders",operator="enrich"}', values: 0+60x60}
      - {series: 'weir_job_store_waiting_seconds{job="orders",kind="ha-store"}', values: 0+60x60}
      - {series: 'weir_job_stalled_seconds{job="orders",kind="deploying"}', values: 0+60x60}
      - {series: 'weir_operator_backpressured_seconds_total{job="orders",operator="in"}', values: 0+90x60}
      - {series: 'weir_operator_subtasks{job="orders",operator="in"}', values: 2x60}
      - {series: 'weir_operator_lag_records{job="orders",operator="in"}', values: 50000+600x60}
      - {series: 'weir_operator_watermark_lag_seconds{job="orders",operator="in"}', values: 7200x60}
      - {series: 'weir_operator_late_records_dropped_total{job="orders",operator="hourly"}', values: 0+1x60}
      - {series: 'weir_operator_late_records_dropped_total{job="new",operator="hourly"}', values: _x55 3x5}
      - {series: 'weir_taskmanager_connected{instance="c"}', values: 0x60}
      - {series: 'weir_etcd_request_failures_total{instance="a"}', values: 0+5x60}
      - {series: 'weir_process_resident_memory_bytes{instance="c"}', values: 99x60}
      - {series: 'weir_process_memory_limit_bytes{instance="c"}', values: 100x60}
      - {series: 'weir_process_open_fds{instance="c"}', values: 90x60}
      - {series: 'weir_process_max_fds{instance="c"}', values: 100x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="WeirHasNoLeader"}', value: 1}
          - {labels: '{alertname="WeirProcessIsDown"}', value: 1}
          - {labels: '{alertname="WeirJobHasFailed"}', value: 1}
          - {labels: '{alertname="WeirJobIsDegraded"}', value: 1}
          - {labels: '{alertname="WeirJobsAreNotManaged"}', value: 1}
          - {labels: '{alertname="WeirCertificateExpires"}', value: 2}
          - {labels: '{alertname="WeirJobDoesNotRun"}', value: 1}
          - {labels: '{alertname="WeirJobRestartsOften"}', value: 1}
          - {labels: '{alertname="WeirJobWaitsForSlots"}', value: 1}
          - {labels: '{alertname="WeirCheckpointIsOld"}', value: 1}
          - {labels: '{alertname="WeirCheckpointsFail"}', value: 1}
          - {labels: '{alertname="WeirCheckpointIsDamaged"}', value: 1}
          - {labels: '{alertname="WeirCheckpointIsNotVerified"}', value: 1}
          - {labels: '{alertname="WeirScheduledSavepointIsLate"}', value: 1}
          - {labels: '{alertname="WeirJobIsNotCovered"}', value: 1}
          - {labels: '{alertname="WeirTransactionNearsItsTimeout"}', value: 1}
          - {labels: '{alertname="WeirSlotRetainsLog"}', value: 1}
          - {labels: '{alertname="WeirOperatorWaits"}', value: 1}
          - {labels: '{alertname="WeirCallHangs"}', value: 1}
          - {labels: '{alertname="WeirJobWaitsForStore"}', value: 1}
          - {labels: '{alertname="WeirJobStandsStill"}', value: 1}
          - {labels: '{alertname="WeirOperatorIsHeldUp"}', value: 1}
          - {labels: '{alertname="WeirLagGrows"}', value: 1}
          - {labels: '{alertname="WeirEventTimeIsBehind"}', value: 1}
          - {labels: '{alertname="WeirLateRecordsAreDropped"}', value: 2}
          - {labels: '{alertname="WeirTaskManagerIsCutOff"}', value: 1}
          - {labels: '{alertname="WeirEtcdFails"}', value: 1}
          - {labels: '{alertname="WeirMemoryIsShort"}', value: 1}
          - {labels: '{alertname="WeirFilesAreShort"}', value: 1}
  - name: The alert for a wait names the sink, the time, the server and the error
    interval: 1m
    input_series:
      - {series: 'weir_job_waiting_seconds{job="pay",operator="ledger",kind="sink",server="db:5432",error="connection refused"}', values: 0+60x5}
    alert_rule_test:
      - {alertname: WeirOperatorWaits, eval_time: 1m, exp_alerts: []}
      - alertname: WeirOperatorWaits
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: pay, operator: ledger, kind: sink, server: "db:5432", error: connection refused}
            exp_annotations:
              summary: The sink ledger of job pay has been waiting for db:5432 for 2m 0s
              description: "The last error: connection refused. More subtasks do not help; look at the other system. The details: weir describe pay"
  - name: A hanging call, a hanging store and a full etcd are named with their hosts
    interval: 1m
    input_series:
      - {series: 'weir_job_call_seconds{job="pay",operator="enrich",host="a"}', values: 0+60x5}
      - {series: 'weir_job_store_waiting_seconds{job="pay",kind="checkpoint-store",server="/mnt",host="b"}', values: 0+60x5}
      - {series: 'weir_job_store_waiting_seconds{job="pay",kind="ha-store",server="etcd",host="c",error="database space exceeded"}', values: 0+60x5}
    alert_rule_test:
      - {alertname: WeirJobWaitsForStore, eval_time: 0m, exp_alerts: []}
      - alertname: WeirCallHangs
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: pay, operator: enrich, host: a}
            exp_annotations:
              summary: Operator enrich of job pay has been inside one call on host a for 1m 0s
              description: "The stack: weir describe pay"
      - alertname: WeirJobWaitsForStore
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: pay, kind: checkpoint-store, server: /mnt, host: b}
            exp_annotations:
              summary: Job pay has been waiting for the checkpoint-store /mnt on host b for 1m 0s
              description: "It does not respond. The details: weir describe pay"
          - exp_labels: {severity: critical, job: pay, kind: ha-store, server: etcd, host: c, error: database space exceeded}
            exp_annotations:
              summary: Job pay has been waiting for the ha-store etcd on host c for 1m 0s
              description: "The last error: database space exceeded. The details: weir describe pay"
  - name: A failed job stays reported while the leader changes, until it is replaced
    interval: 1m
    input_series:
      - {series: 'weir_job_failed{instance="a",job="pay",installed="weirjob/cards",job_id="1"}', values: 1x10 stale}
      - {series: 'weir_job_failed{instance="b",job="pay",installed="weirjob/cards",job_id="1"}', values: _x12 1x8 stale}
    alert_rule_test:
      - alertname: WeirJobHasFailed
        eval_time: 11m
        exp_alerts: &failed
          - exp_labels: {severity: critical, job: pay, installed: weirjob/cards, job_id: "1"}
            exp_annotations:
              summary: Job weirjob/cards has failed, and is not restarted
              description: "The cause: weir describe 1. To continue from its last checkpoint: weir start 1"
      - {alertname: WeirJobHasFailed, eval_time: 12m, exp_alerts: *failed}
      - {alertname: WeirJobHasFailed, eval_time: 20m, exp_alerts: *failed}
      - {alertname: WeirJobHasFailed, eval_time: 23m, exp_alerts: []}
  - name: A job stays uncovered while the reason and the leader change, and its alert names five of its own hosts
    interval: 1m
    input_series:
      - {series: 'weir_job_copies_uncovered_hosts{instance="a",job="pay"}', values: 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="a",job="pay",host="h1",reason="building"}', values: 1x19 stale}
      - {series: 'weir_job_copies_uncovered_hosts{instance="b",job="pay"}', values: _x21 6x19 0x10}
      - {series: 'weir_job_copies_behind_seconds{instance="b",job="pay"}', values: _x21 90x30}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h1",reason="no-disk"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h2",reason="no-free-slot"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h3",reason="no-free-slot"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h4",reason="no-free-slot"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h5",reason="no-free-slot"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{instance="b",job="pay",host="h6",reason="no-free-slot"}', values: _x21 1x19 stale}
      - {series: 'weir_job_copies_host_uncovered{namespace="other",job="pay",host="a",reason="building"}', values: 1x50}
    alert_rule_test:
      - {alertname: WeirJobIsNotCovered, eval_time: 29m, exp_alerts: []}
      - alertname: WeirJobIsNotCovered
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: pay}
            exp_annotations:
              summary: The standby copies of job pay do not cover 6 of its hosts
              description: >-
                After the loss of such a host, the job has to download state. h1: no-disk. h2: no-free-slot. h3: no-free-slot.
                h4: no-free-slot. h5: no-free-slot. The copies are 1m 30s behind. What to do: weir describe pay
      - {alertname: WeirJobIsNotCovered, eval_time: 41m, exp_alerts: []}
  - name: A WeirJob is Degraded for changing reasons
    interval: 1m
    input_series:
      - {series: 'weir_weirjob_condition{weirjob="a",condition="Degraded",reason="JobFailing"}', values: 1x3 stale}
      - {series: 'weir_weirjob_condition{weirjob="a",condition="Degraded",reason="JobEnded"}', values: _x4 1x3 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirJobIsDegraded",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
      - {expr: 'ALERTS{alertname="WeirJobIsDegraded"}', eval_time: 9m, exp_samples: []}
  - name: Without any target there is no leader
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirHasNoLeader",alertstate="firing"})', eval_time: 2m, exp_samples: [{value: 1}]}
  - name: Each cluster needs its own leader and processes
    interval: 1m
    input_series:
      - {series: 'weir_leader{namespace="staging",instance="a"}', values: 1x120}
      - {series: 'weir_leader{cluster="hosts",instance="a"}', values: 1x120}
      - {series: 'weir_leader{namespace="gone",instance="b"}', values: 1x10 stale}
      - {series: 'up{namespace="never",job="never/weir-jobmanager",instance="c",pod="p"}', values: 0x120}
      - {series: 'weir_build_info{cluster="named",job="streams",instance="d"}', values: 1x10 stale}
      - {series: 'up{cluster="named",job="streams",instance="d"}', values: 1x10 0x110}
      - {series: 'weir_build_info{cluster="named",job="streams",instance="e"}', values: 1x120}
    promql_expr_test:
      - expr: count by (alertname, cluster, namespace, instance) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="WeirHasNoLeader",namespace="never"}', value: 1}
          - {labels: '{alertname="WeirHasNoLeader",cluster="named"}', value: 1}
          - {labels: '{alertname="WeirProcessIsDown",namespace="never",instance="c"}', value: 1}
          - {labels: '{alertname="WeirProcessIsDown",cluster="named",instance="d"}', value: 1}
      - {expr: 'count(ALERTS{namespace="gone",alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
  - name: A job is not hidden by its namesakes in another cluster, in another namespace or under another installed name
    interval: 1m
    input_series:
      - {series: 'weir_operator_backpressured_seconds_total{namespace="a",installed="x",job="pay",operator="in"}', values: 0+40x60}
      - {series: 'weir_operator_subtasks{namespace="a",installed="x",job="pay",operator="in"}', values: 1x60}
      - {series: 'weir_operator_lag_records{namespace="a",installed="x",job="pay",operator="in"}', values: 50000+10x60}
      - {series: 'weir_operator_backpressured_seconds_total{namespace="a",installed="y",job="pay",operator="in"}', values: 0x60}
      - {series: 'weir_operator_subtasks{namespace="a",installed="y",job="pay",operator="in"}', values: 1x60}
      - {series: 'weir_operator_lag_records{namespace="a",installed="y",job="pay",operator="in"}', values: 50000-20x60}
      - {series: 'weir_operator_backpressured_seconds_total{namespace="b",installed="x",job="pay",operator="in"}', values: 0x60}
      - {series: 'weir_operator_subtasks{namespace="b",installed="x",job="pay",operator="in"}', values: 1x60}
      - {series: 'weir_operator_lag_records{namespace="b",installed="x",job="pay",operator="in"}', values: 50000-20x60}
      - {series: 'weir_operator_backpressured_seconds_total{cluster="c",namespace="a",installed="x",job="pay",operator="in"}', values: 0x60}
      - {series: 'weir_operator_subtasks{cluster="c",namespace="a",installed="x",job="pay",operator="in"}', values: 1x60}
      - {series: 'weir_operator_lag_records{cluster="c",namespace="a",installed="x",job="pay",operator="in"}', values: 50000-20x60}
    promql_expr_test:
      - expr: count by (alertname, cluster, namespace, installed) (ALERTS{alertstate="firing",job="pay"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="WeirOperatorIsHeldUp",namespace="a",installed="x"}', value: 1}
          - {labels: '{alertname="WeirLagGrows",namespace="a",installed="x"}', value: 1}
