# The clients that the tests run are pinned on purpose, so their folders are not listed.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /deploy, /deploy/helm, /tools]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      modules:
        update-types: [minor, patch]
        exclude-patterns: [github.com/hashicorp/raft, github.com/twmb/franz-go/pkg/kmsg] # each needs its own review
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
