# What a change has to pass. release.yml runs it for a tag.
name: CI

on:
  push:
    branches: [main] # other branches run as pull requests
  pull_request:
  workflow_call:

permissions:
  contents: read

# A new commit of a pull request cancels the run before it.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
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
      # The tests run as root, so the cache of setup-go would stay empty. A release uses no cache.
      - if: github.ref_type != 'tag'
        uses: actions/cache@v4
        with:
          path: ${{ runner.temp }}/go
          key: go-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum') }}
      - run: .github/as-root.sh .ci/run

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - run: make vulnerabilities
