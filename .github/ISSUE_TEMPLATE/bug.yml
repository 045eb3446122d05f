name: Bug
description: Barnabas does something wrong, or a client or tool does not work with it.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. The tab "Security" of this repository has a private form.
  - type: input
    id: version
    attributes:
      label: Version
      description: What `barnabas version` prints, and where it runs (package, container, Kubernetes, test broker).
    validations:
      required: true
  - type: textarea
    id: what
    attributes:
      label: What happened
      description: What you did, what you expected, and what you saw. If Apache Kafka does something else, say what, and in which version.
    validations:
      required: true
  - type: input
    id: client
    attributes:
      label: Client
      description: The library or tool, and its version.
  - type: textarea
    id: bundle
    attributes:
      label: Debug bundle
      description: |
        Run `barnabas debug bundle /etc/barnabas/server.properties` on the broker's machine, as the broker's user or root, and attach the file.
        Name your own configuration file if it is elsewhere, and add `--log FILE` if the broker is no service of systemd.
        The file has no passwords and no records. It has addresses and the names of topics, groups and users, and this issue is public: look into it first.
