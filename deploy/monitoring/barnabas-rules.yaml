# Prometheus alerting rules for Barnabas: what an operator is woken for, and what can wait.
# Add this file to rule_files of prometheus.yml.
groups:
  - name: barnabas
    rules:
      - alert: BarnabasBrokerDown
        expr: up{job=~".*barnabas.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.instance }} does not answer."
      - alert: BarnabasOfflinePartitions
        expr: max(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: clients cannot write or read them."
      - alert: BarnabasNoMetadataLeader
        expr: max(kafka_server_raft_metrics_current_leader) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Nobody leads the metadata quorum: topics and leaders cannot change. Most voters are down or cannot reach each other."
      - alert: BarnabasUncleanElection
        expr: max(increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Partitions got a leader that was not in sync: acknowledged records were lost."
      - alert: BarnabasUnderMinISR
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas: writes with acks=all are refused."
      - alert: BarnabasUnderReplicatedPartitions
        expr: sum by (instance) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} lack an in-sync replica."
      - alert: BarnabasLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} have failed."
      - alert: BarnabasDiskFillsUp
        expr: >-
          barnabas_log_dir_usable_bytes / barnabas_log_dir_total_bytes < 0.1
          or predict_linear(barnabas_log_dir_usable_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full or will be within a day."
      - alert: BarnabasConsumerLagGrows
        expr: >-
          sum by (consumergroup, topic) (kafka_consumergroup_lag) > 10000
          and sum by (consumergroup, topic) (delta(kafka_consumergroup_lag[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value }} records behind on {{ $labels.topic }}, and falls further behind."
      - alert: BarnabasFailedLogins
        expr: sum by (instance) (rate(barnabas_broker_authentications_failed_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} logins a second."
      - alert: BarnabasCertificateExpires
        expr: barnabas_tls_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ({{ $labels.listener }}) expires within two weeks."
      - alert: BarnabasSlowProduce
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(barnabas_broker_request_duration_seconds_bucket{api="Produce"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One produce request in a hundred to {{ $labels.instance }} takes {{ $value }} s or longer."
      - alert: BarnabasMirrorIsBehind
        expr: barnabas_mirror_lag_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} may lack the last {{ $value }} s of {{ $labels.topic }}."
      - alert: BarnabasMirrorHasProblems
        expr: max by (mirror) (barnabas_mirror_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} does not copy everything: see `barnabas mirror describe`."
      - alert: BarnabasTieredStorageFails
        expr: barnabas_tiering_failing_tasks > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store: disks can fill, and consumers of old records wait."
      - alert: BarnabasTieredRecordsAreLost
        expr: barnabas_tiering_topics_with_losses > 0
        labels: {severity: critical}
        annotations:
          summary: "Consumers stop before records that the object store has lost: see `barnabas remote status`."
      - alert: BarnabasCheckpointIsOld
        expr: time() - max(barnabas_tiering_checkpoint_timestamp_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The object store has no checkpoint of the last hour, so a restore would lose more than that."
