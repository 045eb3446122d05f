# Prometheus alerting rules for Barnabas: what an operator is woken for, and what can wait.
# Add this file to rule_files of prometheus.yml.
#
# A cluster is the nodes that have the same job and the same cluster_id. Each rule takes cluster_id from
# barnabas_cluster_info. That also leaves out brokers of Apache Kafka, whose metrics have the same names.
groups:
  - name: barnabas
    rules:
      # A target that does not respond reports no cluster_id. This alert has its job and its instance.
      - alert: BarnabasBrokerDown
        expr: up{job=~".*barnabas.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.instance }} does not respond."
      # A pod that is gone is no target, and has no series "up". This alert and BarnabasBrokerIsFenced cover that.
      - alert: BarnabasClusterIsSilent
        expr: |-
          max by (job, cluster_id) (last_over_time(barnabas_cluster_info[1h]))
          unless on (job, cluster_id) barnabas_cluster_info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No node of the cluster gives metrics any more, so its other alerts cannot fire."
      - alert: BarnabasOfflinePartitions
        expr: |-
          max by (job, cluster_id) (
            kafka_controller_kafkacontroller_offlinepartitionscount
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: clients cannot write or read them."
      - alert: BarnabasNoMetadataLeader
        expr: |-
          max by (job, cluster_id) (
            kafka_server_raftmetrics_current_leader
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata quorum has no leader: topics and leaders cannot change. Most voters are down or cannot reach each other."
      - alert: BarnabasBrokerIsFenced
        expr: |-
          max by (job, cluster_id) (
            kafka_controller_kafkacontroller_fencedbrokercount
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The controller has not heard from {{ $value }} of the brokers for five minutes: see `barnabas cluster status`."
      - alert: BarnabasUncleanElection
        expr: |-
          max by (job, cluster_id) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        labels: {severity: critical}
        annotations:
          summary: "Partitions got a leader that was not in sync: acknowledged records were lost."
      - alert: BarnabasUnderMinISR
        expr: |-
          sum by (job, cluster_id) (
            kafka_server_replicamanager_underminisrpartitioncount
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas: writes with acks=all are rejected."
      - alert: BarnabasUnderReplicatedPartitions
        expr: |-
          kafka_server_replicamanager_underreplicatedpartitions
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} lack an in-sync replica."
      - alert: BarnabasLogDirectoryOffline
        expr: |-
          kafka_log_logmanager_offlinelogdirectorycount
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} have failed."
      - alert: BarnabasDiskIsFull
        expr: |-
          barnabas_log_dir_full
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.dir }} on {{ $labels.instance }} is full: records for its partitions are rejected."
      - alert: BarnabasDiskFillsUp
        expr: |-
          (barnabas_log_dir_usable_bytes / barnabas_log_dir_total_bytes < 0.1
            or predict_linear(barnabas_log_dir_usable_bytes[6h], 24 * 3600) < 0)
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full or will be within a day."
      - alert: BarnabasConsumerLagGrows
        expr: |-
          sum by (job, cluster_id, consumergroup, topic) (
            kafka_consumergroup_lag
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 10000
          and sum by (job, cluster_id, consumergroup, topic) (
            delta(kafka_consumergroup_lag[15m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value }} records behind on {{ $labels.topic }}, and falls further behind."
      # A consumer group that commits nothing is left out, because it may be a nightly job.
      - alert: BarnabasConsumerIsLate
        expr: |-
          max by (job, cluster_id, consumergroup, topic) (
            barnabas_consumergroup_lag_seconds
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 900
          unless max by (job, cluster_id, consumergroup, topic) (
            changes(kafka_consumergroup_current_offset[10m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value }} s behind on {{ $labels.topic }}."
      - alert: BarnabasFailedLogins
        expr: |-
          sum by (job, cluster_id, instance) (
            rate(barnabas_broker_authentications_failed_total[5m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value }} logins a second."
      - alert: BarnabasAuditEventsAreLost
        expr: |-
          increase(barnabas_audit_events_lost_total[10m])
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has failed to write events to its audit log: the broker's log says why."
      - alert: BarnabasCertificateExpires
        expr: |-
          (barnabas_tls_certificate_expiry_timestamp_seconds - time())
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ({{ $labels.listener }}) expires within two weeks."
      - alert: BarnabasSlowProduce
        expr: |-
          histogram_quantile(0.99, sum by (job, cluster_id, instance, le) (
            rate(barnabas_broker_request_duration_seconds_bucket{api="Produce"}[5m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info)) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One produce request in a hundred to {{ $labels.instance }} takes {{ $value }} s or longer."
      - alert: BarnabasTenantIsFull
        expr: |-
          max by (job, cluster_id, prefix) (
            (barnabas_tenant_stored_bytes >= ignoring (rule) barnabas_tenant_limit{rule="max.stored.bytes"})
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The topics with the prefix {{ $labels.prefix }} have reached max.stored.bytes, and take no records."
      - alert: BarnabasTenantNearsLimit
        expr: |-
          max by (job, cluster_id, prefix, rule) (
            (barnabas_tenant_topics / ignoring (rule) group_right barnabas_tenant_limit{rule="max.topics"}
              or barnabas_tenant_partitions / ignoring (rule) group_right barnabas_tenant_limit{rule="max.partitions"}
              or barnabas_tenant_groups / ignoring (rule) group_right barnabas_tenant_limit{rule="max.groups"}
              or barnabas_tenant_stored_bytes / ignoring (rule) group_right barnabas_tenant_limit{rule="max.stored.bytes"})
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) >= 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The prefix {{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its {{ $labels.rule }}."
      - alert: BarnabasMirrorIsBehind
        expr: |-
          max by (job, cluster_id, mirror, topic) (
            barnabas_mirror_lag_seconds
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} may lack the last {{ $value }} s of {{ $labels.topic }}."
      - alert: BarnabasMirrorHasProblems
        expr: |-
          max by (job, cluster_id, mirror) (
            barnabas_mirror_problems
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} does not copy everything: see `barnabas mirror describe`."
      - alert: BarnabasTieredStorageFails
        expr: |-
          barnabas_tiering_failing_tasks
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store: disks can fill, and consumers of old records wait."
      - alert: BarnabasTieredRecordsAreLost
        expr: |-
          sum by (job, cluster_id) (
            barnabas_tiering_topics_with_losses
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        labels: {severity: critical}
        annotations:
          summary: "Consumers stop before records that the object store has lost: see `barnabas remote status`."
      - alert: BarnabasCheckpointIsOld
        expr: |-
          time() - max by (job, cluster_id) (
            barnabas_tiering_checkpoint_timestamp_seconds
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The object store has no checkpoint of the last hour, so a restore would lose more than that."
