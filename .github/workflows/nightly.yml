# The long suites, each on a machine of its own. `make help-tests` and `make scenarios` describe them.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: make ${{ matrix.arguments }}
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - vulnerabilities
          - conformance conformance-secured
          - conformance-cluster conformance-kraft
          - interop works-with schemas kafkadisk
          - suites
          - security security-rotation security-walk flood
          - fuzz
          - simulation planted-bugs
          - explore
          - torture robustness
          - soak
          - upgrade
          - faults SCENARIO=crash
          - faults SCENARIO=exactly-once
          - faults SCENARIO=zookeeper-soak
          - faults SCENARIO=zookeeper-replace
          - faults SCENARIO=kraft-soak
          - faults SCENARIO=kraft-replace
          - faults SCENARIO=kraft-controllers
          - machines kubernetes
          - release release-test VERSION=0.0.0
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests of upgrades build an earlier revision
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false
      - run: make tools
      - run: .github/as-root.sh make --keep-going ${{ matrix.arguments }}
