# Alerts for a cluster of Weir. Load the file with rule_files in prometheus.yml; the limits are a start, set your own.
# Clusters are told apart by the labels cluster and namespace of their targets. The Helm chart adds its namespace to each
# selector, so a metric whose name does not begin with weir_ must be followed by braces.
groups:
  - name: weir
    rules:
      - alert: WeirHasNoLeader
        # A cluster is known by its targets, and for an hour after the last one has gone.
        expr: >-
          group by (cluster, namespace) (up{job=~"(.*/)?weir(-jobmanager|-taskmanager|-operator)?"} or weir_build_info or last_over_time(weir_leader[1h]))
          unless on (cluster, namespace) weir_leader == 1
          or absent_over_time(weir_leader[1h])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No JobManager leads
          description: Jobs run on, but take no checkpoints and do not recover. Start a JobManager, and see that its store responds.
      - alert: WeirProcessIsDown
        # The part after "or" finds the targets of scrape jobs with other names.
        expr: >-
          max by (cluster, namespace, instance, pod) (up{job=~"(.*/)?weir(-jobmanager|-taskmanager|-operator)?"}
          or up{job!=""} and on (cluster, namespace, instance, pod) last_over_time(weir_build_info[1d])) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The process at {{ or $labels.pod $labels.instance }} does not respond to Prometheus
          description: It has ended or can't be reached, its certificate has expired, or it refuses the token. Prometheus' list of targets has the error.
      - alert: WeirJobHasFailed
        # The range bridges a change of the leader.
        expr: max by (cluster, namespace, job, installed, job_id) (last_over_time(weir_job_failed[2m]))
        labels: {severity: critical}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} has failed, and is not restarted
          description: "The cause: weir describe {{ $labels.job_id }}. To continue from its last checkpoint: weir start {{ $labels.job_id }}"
      - alert: WeirJobIsDegraded
        expr: max by (cluster, namespace, weirjob) (weir_weirjob_condition{condition="Degraded"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: WeirJob {{ $labels.weirjob }} is Degraded
          description: "The reason, and what to do: kubectl get weirjob {{ $labels.weirjob }} --namespace {{ $labels.namespace }} -o wide"
      - alert: WeirJobsAreNotManaged
        expr: >-
          group by (cluster, namespace) (last_over_time(leader_election_master_status{name="weir-operator"}[1h]))
          unless on (cluster, namespace) leader_election_master_status{name="weir-operator"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No Kubernetes operator acts in namespace {{ $labels.namespace }}
          description: "Jobs run on, but changes of WeirJobs have no effect: kubectl describe deployment weir-operator --namespace {{ $labels.namespace }}"
      - alert: WeirCertificateExpires
        # Like the warning in the log, it waits for the last quarter, so that a short-lived certificate can be renewed first.
        expr: weir_certificate_remaining_seconds < 21 * 86400 and weir_certificate_remaining_seconds < weir_certificate_lifetime_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.certificate }} certificate at {{ or $labels.pod $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Then new connections fail. Renew it; docs/security.md says how.
      - alert: WeirJobDoesNotRun
        expr: weir_job_running == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} does not run
          description: "The last failure and its cause: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirJobRestartsOften
        expr: increase(weir_job_restarts_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} has restarted {{ $value | printf "%.0f" }} times in 15 minutes
          description: "The causes: weir events {{ or $labels.job_id $labels.job }}"
      - alert: WeirJobWaitsForSlots
        expr: weir_job_missing_slots > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} waits for {{ $value }} slots
          description: Start a TaskManager, or lower the parallelism.
      - alert: WeirCheckpointIsOld
        expr: weir_job_last_checkpoint_age_seconds > 900
        labels: {severity: critical}
        annotations:
          summary: The last checkpoint of job {{ or $labels.installed $labels.job }} is {{ $value | humanizeDuration }} old
          description: After a failure the job reads again what came since. Jobs with an interval of more than five minutes need a higher limit.
      - alert: WeirCheckpointsFail
        expr: increase(weir_job_checkpoints_total{result="failed"}[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Checkpoints of job {{ or $labels.installed $labels.job }} fail
          description: "The reasons: weir events {{ or $labels.job_id $labels.job }}"
      - alert: WeirCheckpointIsDamaged
        # A repair takes one checkpoint.
        expr: weir_job_checkpoint_damaged_files > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The newest checkpoint of job {{ or $labels.installed $labels.job }} is damaged, and has not been repaired
          description: "Do not cancel the job or stop its TaskManagers. The files, and what to do: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirCheckpointIsNotVerified
        expr: weir_job_checkpoint_verification_overdue_seconds > 86400
        labels: {severity: warning}
        annotations:
          summary: The verification of job {{ or $labels.installed $labels.job }} is {{ $value | humanizeDuration }} late
          description: "Its storage can't be read, or execution.checkpointing.verification.rate is too low: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirScheduledSavepointIsLate
        # The wait leaves time for the savepoint of a job that was stopped for long.
        expr: weir_job_scheduled_savepoint_age_seconds > 2 * weir_job_scheduled_savepoint_interval_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} has had no scheduled savepoint for {{ $value | humanizeDuration }}
          description: "The last attempt and why it has failed: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirJobIsNotCovered
        # The wait leaves time to build the copies after a start or a loss; raise it if a host needs longer to download its state.
        # Hosts and reasons are not labels, because each change of them would begin the wait again. The range bridges a change of the leader.
        expr: max by (cluster, namespace, job, installed, job_id) (last_over_time(weir_job_copies_uncovered_hosts[2m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The standby copies of job {{ or $labels.installed $labels.job }} do not cover {{ $value }} of its hosts
          description: >-
            {{ $job := printf "{cluster=%q,namespace=%q,job=%q,installed=%q,job_id=%q}" $labels.cluster $labels.namespace $labels.job $labels.installed $labels.job_id -}}
            After the loss of such a host, the job has to download state.
            {{ range $i, $h := query (print "weir_job_copies_host_uncovered" $job) | sortByLabel "host" -}}
            {{ if lt $i 5 }}{{ $h.Labels.host }}: {{ $h.Labels.reason }}. {{ end }}{{ end -}}
            {{ with query (print "weir_job_copies_behind_seconds" $job) }}The copies are {{ first . | value | humanizeDuration }} behind. {{ end -}}
            What to do: weir describe {{ or $labels.job_id $labels.job }}
      - alert: WeirTransactionNearsItsTimeout
        expr: min by (cluster, namespace, job, installed, operator) (weir_operator_transaction_timeout_seconds) < 120
        labels: {severity: critical}
        annotations:
          summary: The external system will abort a transaction of {{ $labels.operator }} in {{ $value | humanizeDuration }}
          description: Its records would be lost. The job {{ or $labels.installed $labels.job }} must complete a checkpoint before, or be restarted from the last one.
      - alert: WeirSlotRetainsLog
        expr: max by (cluster, namespace, job, installed, operator) (weir_operator_retained_log_bytes) > 10 * 2^30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL keeps {{ $value | humanize1024 }}B of log for source {{ $labels.operator }} of job {{ or $labels.installed $labels.job }}
          description: The server's disk can fill. The job is loading or behind, or completes no checkpoints, or a transaction on the server has been open for long.
      - alert: WeirOperatorWaits
        expr: weir_job_waiting_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.operator }} of job {{ or $labels.installed $labels.job }} has been waiting for {{ or $labels.server "another system" }} for {{ $value | humanizeDuration }}
          description: "{{ with $labels.error }}The last error: {{ . }}. {{ end }}More subtasks do not help; look at the other system. The details: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirCallHangs
        expr: weir_job_call_seconds >= 30
        labels: {severity: warning}
        annotations:
          summary: Operator {{ $labels.operator }} of job {{ or $labels.installed $labels.job }} has been inside one call on host {{ $labels.host }} for {{ $value | humanizeDuration }}
          description: "The stack: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirJobWaitsForStore
        expr: weir_job_store_waiting_seconds >= 30
        labels: {severity: critical}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} has been waiting for the {{ $labels.kind }} {{ $labels.server }} on host {{ $labels.host }} for {{ $value | humanizeDuration }}
          description: "{{ with $labels.error }}The last error: {{ . }}.{{ else }}It does not respond.{{ end }} The details: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirJobStandsStill
        expr: weir_job_stalled_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: Job {{ or $labels.installed $labels.job }} has been waiting for a worker or subtask on host {{ $labels.host }} for {{ $value | humanizeDuration }}
          description: "The details: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirOperatorIsHeldUp
        expr: sum by (cluster, namespace, job, installed, operator) (rate(weir_operator_backpressured_seconds_total[5m])) / sum by (cluster, namespace, job, installed, operator) (weir_operator_subtasks) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Operator {{ $labels.operator }} of job {{ or $labels.installed $labels.job }} waits for its consumers half of the time
          description: The busiest operator behind it limits the job.
      - alert: WeirLagGrows
        expr: sum by (cluster, namespace, job, installed, operator) (deriv(weir_operator_lag_records[15m])) > 0 and sum by (cluster, namespace, job, installed, operator) (weir_operator_lag_records) > 10000
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Source {{ $labels.operator }} of job {{ or $labels.installed $labels.job }} falls behind
          description: It has {{ $value | humanize }} more records to read each second.
      - alert: WeirEventTimeIsBehind
        expr: max by (cluster, namespace, job, installed, operator) (weir_operator_watermark_lag_seconds) > 1800
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Event time of {{ $labels.operator }} in job {{ or $labels.installed $labels.job }} is {{ $value | humanizeDuration }} behind
          description: "The split or input that delays it: weir describe {{ or $labels.job_id $labels.job }}"
      - alert: WeirLateRecordsAreDropped
        # increase does not see the first value of a new series, so the part after "or" adds it.
        expr: >-
          sum by (cluster, namespace, job, installed, operator) (increase(weir_operator_late_records_dropped_total[15m]) > 0
          or (weir_operator_late_records_dropped_total > 0 unless weir_operator_late_records_dropped_total offset 15m))
        labels: {severity: warning}
        annotations:
          summary: Operator {{ $labels.operator }} of job {{ or $labels.installed $labels.job }} has dropped {{ $value | printf "%.0f" }} late records in 15 minutes
          description: They are missing from its results. Allow more delay in EventTime, or keep them with LateTo.
      - alert: WeirTaskManagerIsCutOff
        expr: weir_taskmanager_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: TaskManager at {{ $labels.instance }} has no connection to a JobManager
      - alert: WeirEtcdFails
        expr: rate(weir_etcd_request_failures_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Requests of the JobManager at {{ $labels.instance }} to etcd fail
      - alert: WeirMemoryIsShort
        expr: weir_process_resident_memory_bytes / weir_process_memory_limit_bytes > 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The process at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory
      - alert: WeirFilesAreShort
        expr: weir_process_open_fds / weir_process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The process at {{ $labels.instance }} may soon not open files any more
