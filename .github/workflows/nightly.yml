# The long tests. Each file with the build tag "long" is a job on a machine of its own, so a new test needs no change here.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          jobs=$(tests/tier.sh list long | sed 's/.*/"test-long ONLY=&"/' | paste -sd ,)
          echo "jobs=[$jobs]" >> "$GITHUB_OUTPUT"

  suite:
    name: make ${{ matrix.arguments }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        arguments: ${{ fromJSON(needs.list.outputs.jobs) }}
        include:
          - arguments: test-race RACE_PACKAGES=./...
          - arguments: vulnerabilities
          - arguments: release release-test VERSION=0.0.0
    steps:
      - name: Install the list of mirrors for the packages of the image
        run: sudo apt-get update && sudo apt-get install --yes python-apt-common
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests of upgrades build an earlier revision
          persist-credentials: false
      - uses: actions/setup-go@v6
        id: go
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - uses: actions/cache/restore@v4 # ci.yml saves it
        with:
          path: ${{ runner.temp }}/go
          key: go-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum') }}
      - run: make tools
      - run: .github/as-root.sh make --keep-going ${{ matrix.arguments }}
