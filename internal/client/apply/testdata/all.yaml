# One of each kind of entry, with the values that an export could get wrong.
cluster:
  log.retention.ms: 30d
  log.cleaner.min.cleanable.ratio: 0.25
  barnabas.tenant.rules: [shop. max.topics=100, other. max.topics=1]
topics:
  - name: shop.orders
    partitions: 2
    replicas: 1
    config: &kept
      retention.ms: 7d
      cleanup.policy: [compact, delete]
      min.cleanable.dirty.ratio: 0
      preallocate: FALSE
  - name: "123"
    config:
      <<: *kept
      retention.ms: -1
users:
  - name: shop.billing
    password: {env: BILLING}
  - name: shop_billing
    password: {env: BILLING}
    mechanisms: [SCRAM-SHA-512]
    iterations: 4097
acls:
  - {principal: "User:shop.billing", preset: consumer, topics: ["shop.*"], groups: [shop.billing]}
  - {principal: "User:shop.web", preset: producer, topics: [shop.orders], transactionalIds: ["shop.web-*"]}
  - {principal: "User:shop.sum", preset: streams, applicationId: shop.sum, topics: [shop.orders], outputTopics: [shop.sums]}
  - {principal: "User:*", operations: [Write], deny: true, hosts: [10.0.0.1], topics: ["*"]}
  - {principal: "User:*", operations: [Write], hosts: [10.0.0.1], transactionalIds: ["**"]}
  - {principal: "User:CN=a, O=b: c", operations: [Describe, Alter], literal: true, cluster: true, groups: ["shop.*"]}
quotas:
  - {user: shop.billing, limits: {consumer_byte_rate: 10MB, request_percentage: 12.5}}
  - {defaultUser: true, clientId: batch, limits: {producer_byte_rate: 1000}}
  - {ip: 10.0.0.1, limits: {connection_creation_rate: 5}}
schemas:
  - subject: shop.z-money
    versions:
      - text: '{"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}'
  - subject: shop.orders-value
    compatibility: NONE
    versions:
      - text: '"string"'
      - text: '{"type": "record", "name": "Order", "fields": [{"name": "price", "type": "Money"}]}'
        references: [{name: Money, subject: shop.z-money, version: 1}]
  - subject: shop.events-value
    versions:
      - type: protobuf
        text: |
          syntax = "proto3";
          message Event { string id = 1; }
