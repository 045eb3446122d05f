# promtool test rules barnabas-rules-test.yaml
#
# In each test, node a of the cluster west gets the fault. Node b has the same job, and belongs to the healthy cluster east.
# Node k is a broker of Apache Kafka with the same fault. Only west may get an alert, and not before its time.
rule_files: [barnabas-rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="barnabas",instance="a"}', values: '1x4 0x10'}
      - {series: 'up{job="barnabas",instance="b"}', values: '1x14'}
      - {series: 'up{job="kafka",instance="k"}', values: '1x4 0x10'}
    alert_rule_test:
      - {alertname: BarnabasBrokerDown, eval_time: 4m}
      - alertname: BarnabasBrokerDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, instance: a}
            exp_annotations: {summary: "Broker a does not respond."}
  - interval: 1m
    input_series:
      - {series: 'barnabas_cluster_info{job="barnabas",instance="a",cluster_id="west"}', values: '1x4 stale'}
      - {series: 'barnabas_cluster_info{job="barnabas",instance="b",cluster_id="east"}', values: '1x14'}
      - {series: 'barnabas_cluster_info{job="barnabas",instance="c",cluster_id="east"}', values: '1x4 stale'}
    alert_rule_test:
      - {alertname: BarnabasClusterIsSilent, eval_time: 4m}
      - alertname: BarnabasClusterIsSilent
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: west}
            exp_annotations: {summary: "No node of the cluster gives metrics any more, so its other alerts cannot fire."}
  - interval: 1m
    input_series:
      - &west {series: 'barnabas_cluster_info{job="barnabas",instance="a",cluster_id="west"}', values: '1x80'}
      - &east {series: 'barnabas_cluster_info{job="barnabas",instance="b",cluster_id="east"}', values: '1x80'}
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="leaderless",severity="critical"}', values: '0x4 1x20'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="leaderless",severity="critical"}', values: '0x24'}
    alert_rule_test:
      - {alertname: BarnabasCriticalIncident, eval_time: 5m}
      - alertname: BarnabasCriticalIncident
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: west, kind: leaderless}
            exp_annotations: {summary: "An incident of the kind leaderless is open: `barnabas cluster status` has its cause and the next step."}
  - interval: 1m
    input_series:
      - *west
      - *east
      # West repairs its damage between two scrapes, so only the notice shows it. East has no good copy.
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="repaired",severity="notice"}', values: '0x4 1x20'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="lost",severity="critical"}', values: '0x4 1x20'}
    alert_rule_test:
      - alertname: BarnabasCriticalIncident
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: east, kind: lost}
            exp_annotations: {summary: "An incident of the kind lost is open: `barnabas cluster status` has its cause and the next step."}
      - alertname: BarnabasNotice
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: repaired}
            exp_annotations: {summary: "An incident of the kind repaired is open: `barnabas cluster status` has its cause and the next step."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="behind",severity="warning"}', values: '0x4 1x20'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="behind",severity="warning"}', values: '0x24'}
    alert_rule_test:
      - {alertname: BarnabasIncident, eval_time: 14m}
      - alertname: BarnabasIncident
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: behind}
            exp_annotations: {summary: "An incident of the kind behind is open: `barnabas cluster status` has its cause and the next step."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="space",severity="notice"}', values: '0x4 1x20'}
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="stuck",severity="notice",subject="group:reloader"}', values: '_x5 1x19'}
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="stuck",severity="notice",subject="group:billing"}', values: '_x6 1x18'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="stuck",severity="notice"}', values: '0x24'}
    alert_rule_test:
      - {alertname: BarnabasNotice, eval_time: 9m}
      - alertname: BarnabasNotice
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: space}
            exp_annotations: {summary: "An incident of the kind space is open: `barnabas cluster status` has its cause and the next step."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: stuck, subject: "group:reloader"}
            exp_annotations: {summary: "An incident of the kind stuck is open for group:reloader: `barnabas cluster status` has its cause and the next step."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: stuck, subject: "group:billing"}
            exp_annotations: {summary: "An incident of the kind stuck is open for group:billing: `barnabas cluster status` has its cause and the next step."}
  - interval: 1m
    input_series:
      - *west
      - *east
      # West has random ids beside a notice that lasts. In east, two applications begin to fail one after the other.
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="failing",severity="notice",subject="client:old"}', values: '1x24'}
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="failing",severity="notice",subject="client:oak"}', values: '_x10 1x2 stale'}
      - {series: 'barnabas_incidents{job="barnabas",instance="a",kind="failing",severity="notice",subject="client:elm"}', values: '_x13 1x3 stale'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="failing",severity="notice",subject="client:shop"}', values: '_x10 1x14'}
      - {series: 'barnabas_incidents{job="barnabas",instance="b",kind="failing",severity="notice",subject="client:mail"}', values: '_x13 1x11'}
    alert_rule_test:
      - {alertname: BarnabasChangingNotices, eval_time: 5m}
      - {alertname: BarnabasChangingNotices, eval_time: 14m}
      - alertname: BarnabasChangingNotices
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, kind: failing}
            exp_annotations: {summary: "Incidents of the kind failing are open for changing subjects: `barnabas cluster status` has their cause and the next step."}
      - {alertname: BarnabasChangingNotices, eval_time: 17m}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="barnabas",instance="a"}', values: '0x4 1x10'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="barnabas",instance="b"}', values: '3x14'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka",instance="k"}', values: '0x4 1x10'}
    alert_rule_test:
      - {alertname: BarnabasUncleanElection, eval_time: 4m}
      - alertname: BarnabasUncleanElection
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: west}
            exp_annotations: {summary: "Partitions got a leader that was not in sync: acknowledged records were lost."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_log_dir_usable_bytes{job="barnabas",instance="a",dir="/data"}', values: '9000-10x60'}
      - {series: 'barnabas_log_dir_usable_bytes{job="barnabas",instance="b",dir="/data"}', values: '9000x60'}
      - {series: 'barnabas_log_dir_total_bytes{job="barnabas",instance="a",dir="/data"}', values: '10000x60'}
      - {series: 'barnabas_log_dir_total_bytes{job="barnabas",instance="b",dir="/data"}', values: '10000x60'}
    alert_rule_test:
      - {alertname: BarnabasDiskFillsUp, eval_time: 4m}
      - alertname: BarnabasDiskFillsUp
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, instance: a, dir: /data}
            exp_annotations: {summary: "The disk of a will be full within a day."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'kafka_consumergroup_lag{job="barnabas",instance="a",consumergroup="billing",topic="orders"}', values: '0+1000x60'}
      - {series: 'kafka_consumergroup_lag{job="barnabas",instance="b",consumergroup="billing",topic="orders"}', values: '20000x60'}
      - {series: 'kafka_consumergroup_lag{job="kafka",instance="k",consumergroup="billing",topic="orders"}', values: '0+1000x60'}
      - {series: 'kafka_consumergroup_current_offset{job="barnabas",instance="a",consumergroup="billing",topic="orders"}', values: '0+1x60'}
      - {series: 'kafka_consumergroup_members{job="barnabas",instance="a",consumergroup="billing"}', values: '2x60'}
      - {series: 'kafka_consumergroup_lag{job="barnabas",instance="a",consumergroup="database",topic="orders"}', values: '0+1000x60'}
      - {series: 'kafka_consumergroup_current_offset{job="barnabas",instance="a",consumergroup="database",topic="orders"}', values: '7x60'}
      - {series: 'kafka_consumergroup_members{job="barnabas",instance="a",consumergroup="database"}', values: '2x60'}
      - {series: 'kafka_consumergroup_lag{job="barnabas",instance="a",consumergroup="dead",topic="orders"}', values: '0+1000x60'}
      - {series: 'kafka_consumergroup_current_offset{job="barnabas",instance="a",consumergroup="dead",topic="orders"}', values: '7x60'}
      - {series: 'kafka_consumergroup_members{job="barnabas",instance="a",consumergroup="dead"}', values: '0x60'}
    alert_rule_test:
      - {alertname: BarnabasConsumerLagGrows, eval_time: 4m}
      - alertname: BarnabasConsumerLagGrows
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, consumergroup: billing, topic: orders}
            exp_annotations: {summary: "Group billing is 50000 records behind on orders, and falls further behind."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, consumergroup: dead, topic: orders}
            exp_annotations: {summary: "Group dead is 50000 records behind on orders, and falls further behind."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_consumergroup_lag_seconds{job="barnabas",instance="a",consumergroup="billing",topic="orders"}', values: '1000x30'}
      - {series: 'kafka_consumergroup_current_offset{job="barnabas",instance="a",consumergroup="billing",topic="orders"}', values: '0+1x30'}
      - {series: 'barnabas_consumergroup_lag_seconds{job="barnabas",instance="a",consumergroup="nightly",topic="orders"}', values: '1000x30'}
      - {series: 'kafka_consumergroup_current_offset{job="barnabas",instance="a",consumergroup="nightly",topic="orders"}', values: '7x30'}
      - {series: 'barnabas_consumergroup_lag_seconds{job="barnabas",instance="b",consumergroup="billing",topic="orders"}', values: '2x30'}
    alert_rule_test:
      - {alertname: BarnabasConsumerIsLate, eval_time: 4m}
      - alertname: BarnabasConsumerIsLate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, consumergroup: billing, topic: orders}
            exp_annotations: {summary: "Group billing is 1000 s behind on orders."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_audit_events_lost_total{job="barnabas",instance="a"}', values: '0x4 1x10'}
      - {series: 'barnabas_audit_events_lost_total{job="barnabas",instance="b"}', values: '3x14'}
    alert_rule_test:
      - {alertname: BarnabasAuditEventsAreLost, eval_time: 4m}
      - alertname: BarnabasAuditEventsAreLost
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: west, instance: a}
            exp_annotations: {summary: "a has failed to write events to its audit log: the broker's log says why."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_tls_certificate_expiry_timestamp_seconds{job="barnabas",instance="a",listener="SSL"}', values: '1209900x14'}
      - {series: 'barnabas_tls_certificate_expiry_timestamp_seconds{job="barnabas",instance="b",listener="SSL"}', values: '8640000x14'}
    alert_rule_test:
      - {alertname: BarnabasCertificateExpires, eval_time: 4m}
      - alertname: BarnabasCertificateExpires
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, instance: a, listener: SSL}
            exp_annotations: {summary: "A certificate of a (SSL) expires within two weeks."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="a",api="Produce",le="0.1"}', values: '0x30'}
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="b",api="Produce",le="0.1"}', values: '0+60x30'}
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="a",api="Produce",le="1"}', values: '0x30'}
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="b",api="Produce",le="1"}', values: '0+60x30'}
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="a",api="Produce",le="+Inf"}', values: '0+60x30'}
      - {series: 'barnabas_broker_request_duration_seconds_bucket{job="barnabas",instance="b",api="Produce",le="+Inf"}', values: '0+60x30'}
    alert_rule_test:
      - {alertname: BarnabasSlowProduce, eval_time: 4m}
      - alertname: BarnabasSlowProduce
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, instance: a}
            exp_annotations: {summary: "One produce request in a hundred to a takes 1 s or longer."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_tenant_stored_bytes{job="barnabas",instance="a",prefix="shop."}', values: '0x4 100x10'}
      - {series: 'barnabas_tenant_stored_bytes{job="barnabas",instance="b",prefix="shop."}', values: '100x14'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="a",prefix="shop.",rule="max.stored.bytes"}', values: '100x14'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="b",prefix="shop.",rule="max.stored.bytes"}', values: '101x14'}
    alert_rule_test:
      - {alertname: BarnabasTenantIsFull, eval_time: 4m}
      - alertname: BarnabasTenantIsFull
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: barnabas, cluster_id: west, prefix: shop.}
            exp_annotations: {summary: "The topics with the prefix shop. have reached max.stored.bytes, and take no records."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_tenant_topics{job="barnabas",instance="a",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_topics{job="barnabas",instance="b",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="a",prefix="shop.",rule="max.topics"}', values: '100x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="b",prefix="shop.",rule="max.topics"}', values: '200x30'}
      - {series: 'barnabas_tenant_partitions{job="barnabas",instance="a",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_partitions{job="barnabas",instance="b",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="a",prefix="shop.",rule="max.partitions"}', values: '100x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="b",prefix="shop.",rule="max.partitions"}', values: '200x30'}
      - {series: 'barnabas_tenant_groups{job="barnabas",instance="a",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_groups{job="barnabas",instance="b",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="a",prefix="shop.",rule="max.groups"}', values: '100x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="b",prefix="shop.",rule="max.groups"}', values: '200x30'}
      - {series: 'barnabas_tenant_stored_bytes{job="barnabas",instance="a",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_stored_bytes{job="barnabas",instance="b",prefix="shop."}', values: '95x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="a",prefix="shop.",rule="max.stored.bytes"}', values: '100x30'}
      - {series: 'barnabas_tenant_limit{job="barnabas",instance="b",prefix="shop.",rule="max.stored.bytes"}', values: '200x30'}
    alert_rule_test:
      - {alertname: BarnabasTenantNearsLimit, eval_time: 4m}
      - alertname: BarnabasTenantNearsLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, prefix: shop., rule: max.topics}
            exp_annotations: {summary: "The prefix shop. uses 95% of its max.topics."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, prefix: shop., rule: max.partitions}
            exp_annotations: {summary: "The prefix shop. uses 95% of its max.partitions."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, prefix: shop., rule: max.groups}
            exp_annotations: {summary: "The prefix shop. uses 95% of its max.groups."}
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, prefix: shop., rule: max.stored.bytes}
            exp_annotations: {summary: "The prefix shop. uses 95% of its max.stored.bytes."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_mirror_lag_seconds{job="barnabas",instance="a",mirror="main",topic="orders"}', values: '0+60x14'}
      - {series: 'barnabas_mirror_lag_seconds{job="barnabas",instance="b",mirror="main",topic="orders"}', values: '1x14'}
    alert_rule_test:
      - {alertname: BarnabasMirrorIsBehind, eval_time: 4m}
      - alertname: BarnabasMirrorIsBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west, mirror: main, topic: orders}
            exp_annotations: {summary: "The mirror main may lack the last 600 s of orders."}
  - interval: 1m
    input_series:
      - *west
      - *east
      - {series: 'barnabas_tiering_checkpoint_timestamp_seconds{job="barnabas",instance="a"}', values: '60x80'}
      - {series: 'barnabas_tiering_checkpoint_timestamp_seconds{job="barnabas",instance="b"}', values: '0+60x80'}
    alert_rule_test:
      - {alertname: BarnabasCheckpointIsOld, eval_time: 4m}
      - alertname: BarnabasCheckpointIsOld
        eval_time: 75m
        exp_alerts:
          - exp_labels: {severity: warning, job: barnabas, cluster_id: west}
            exp_annotations: {summary: "The object store has no checkpoint of the last hour, so a restore would lose more than that."}
