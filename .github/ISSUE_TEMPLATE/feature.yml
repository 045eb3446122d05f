name: Missing feature
description: Barnabas lacks something that you need.
labels: [enhancement]
body:
  - type: textarea
    id: need
    attributes:
      label: What you want to do
      description: Describe the task, and how you do it today. docs/reference/differences.md lists what is known to be missing.
    validations:
      required: true
  - type: input
    id: kafka
    attributes:
      label: In Apache Kafka
      description: The setting, API or KIP, if Apache Kafka has the feature.
