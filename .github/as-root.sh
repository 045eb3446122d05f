#!/usr/bin/env bash
# Runs a command of the tests on one of GitHub's machines: as root, without which the tests with namespaces, containers and
# packages are skipped, and with micromamba, which installs actionlint, Helm and Kubernetes.
set -euo pipefail
"$CONDA/bin/conda" create --quiet --yes --prefix "$RUNNER_TEMP/micromamba" --override-channels --channel conda-forge micromamba
mkdir -p "$RUNNER_TEMP/bin"
ln -sf "$RUNNER_TEMP/micromamba/bin/micromamba" "$RUNNER_TEMP/bin/"

# The workflows cache this folder as the runner's user. They keep modules and compiled packages, but each test runs again.
cache=$RUNNER_TEMP/go
mkdir -p "$cache/build"
GOCACHE=$cache/build go clean -testcache
trap 'sudo chown -R "$(id -u)" "$cache"' EXIT
sudo --set-home env "PATH=$PATH:$RUNNER_TEMP/bin" "GOCACHE=$cache/build" "GOMODCACHE=$cache/modules" "$@"
