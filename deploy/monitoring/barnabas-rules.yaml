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
      # A pod that is gone is no target, and has no series "up". This alert and the incidents of the other nodes cover that.
      - alert: BarnabasClusterIsSilent
        expr: |-
          max by (job, cluster_id) (last_over_time(barnabas_cluster_info[1h]))
          unless on (job, cluster_id) barnabas_cluster_info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No node of the cluster gives metrics any more, so its other alerts cannot fire."
      # One alert for each severity in docs/reference/incidents.md but info. The other rules cover what is no incident.
      - alert: BarnabasCriticalIncident
        expr: |-
          max by (job, cluster_id, kind) (
            barnabas_incidents{severity="critical"}
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An incident of the kind {{ $labels.kind }} is open: `barnabas cluster status` has its cause and the next step."
      - alert: BarnabasIncident
        expr: |-
          max by (job, cluster_id, kind) (
            barnabas_incidents{severity="warning"}
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An incident of the kind {{ $labels.kind }} is open: `barnabas cluster status` has its cause and the next step."
      # Each application in trouble is an alert of its own. Route and silence it by the label subject.
      - alert: BarnabasNotice
        expr: |-
          max by (job, cluster_id, kind, subject) (
            barnabas_incidents{severity="notice"}
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An incident of the kind {{ $labels.kind }} is open{{ with $labels.subject }} for {{ . }}{{ end }}: `barnabas cluster status` has its cause and the next step."
      # Random client ids or group ids change the subject before BarnabasNotice fires. This rule fires if notices of a kind have been
      # pending for five minutes, and none has begun to fire. It must follow BarnabasNotice in the same group.
      - alert: BarnabasChangingNotices
        expr: |-
          max by (job, cluster_id, kind) (ALERTS{alertname="BarnabasNotice", alertstate="pending"})
          unless on (job, cluster_id, kind) (
            ALERTS{alertname="BarnabasNotice", alertstate="firing"}
            unless ALERTS{alertname="BarnabasNotice", alertstate="firing"} offset 1m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Incidents of the kind {{ $labels.kind }} are open for changing subjects: `barnabas cluster status` has their cause and the next step."
      - alert: BarnabasUncleanElection
        expr: |-
          max by (job, cluster_id) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
        labels: {severity: critical}
        annotations:
          summary: "Partitions got a leader that was not in sync: acknowledged records were lost."
      - alert: BarnabasDiskFillsUp
        expr: |-
          (predict_linear(barnabas_log_dir_usable_bytes[6h], 24 * 3600) < 0)
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."
      # Members that commit nothing may keep their offsets elsewhere, so their lag says nothing. The broker reports those that are stuck.
      - alert: BarnabasConsumerLagGrows
        expr: |-
          sum by (job, cluster_id, consumergroup, topic) (
            kafka_consumergroup_lag
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 10000
          and sum by (job, cluster_id, consumergroup, topic) (
            delta(kafka_consumergroup_lag[15m])
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0
          unless (
            max by (job, cluster_id, consumergroup, topic) (
              changes(kafka_consumergroup_current_offset[15m])
              * on (job, instance) group_left (cluster_id) barnabas_cluster_info) == 0
            and on (job, cluster_id, consumergroup) (
              kafka_consumergroup_members
              * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 0)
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
      - alert: BarnabasAuditEventsAreLost
        expr: |-
          increase(barnabas_audit_events_lost_total[10m])
          * on (job, instance) group_left (cluster_id) barnabas_cluster_info > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has failed to write events to its audit log: the broker's log says why."
      # Unlike the incident, this also covers trust stores.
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
      - alert: BarnabasCheckpointIsOld
        expr: |-
          time() - max by (job, cluster_id) (
            barnabas_tiering_checkpoint_timestamp_seconds
            * on (job, instance) group_left (cluster_id) barnabas_cluster_info) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The object store has no checkpoint of the last hour, so a restore would lose more than that."
