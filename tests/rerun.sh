#!/usr/bin/env bash
# Is `go test FLAGS... PACKAGES...`, except that up to three failed tests run once more. They are listed as flaky if they pass then.
# Many tests wait for real clusters, and a stall of the machine would otherwise fail a change that has nothing to do with it.
#
# A data race always fails. So does a test that has logged a seed: its second run would try another history, and hide the bug.
# So does each test of the packages log and replication, where a failure that does not repeat can be a race that loses records.
# Each package must begin with a dot.
set -euo pipefail
flags=() packages=()
for argument in "$@"; do
	if [[ $argument == .* ]]; then packages+=("$argument"); else flags+=("$argument"); fi
done

events=$(mktemp)
trap 'rm -f "$events"' EXIT
"$(dirname "$0")/../bin/gotestsum" --format standard-quiet --hide-summary skipped --jsonfile "$events" --packages "${packages[*]}" \
	--rerun-fails=1 --rerun-fails-max-failures=3 --rerun-fails-abort-on-data-race --rerun-fails-run-root-test -- "${flags[@]}"

# Reads events of go test, and prints the package and the top-level test of each.
tests() { sed -nE 's/.*"Package":"([^"]+)","Test":"([^"/]+).*/\1 \2/p' | sort -u; }
failed=$({ grep '"Action":"fail"' "$events" || true; } | tests)
if grep -E '^[^ ]+/barnabas/(log|replication)[ /]' <<<"$failed" >&2; then
	echo 'These tests of stored records have failed, and a second run does not count.' >&2
	exit 1
fi
random=$(comm -12 <(echo "$failed") <(grep -E '_test\.go:[0-9]+: .*seed[ =:]+[0-9]' "$events" | tests))
if [ -n "$random" ]; then
	printf 'These random tests have failed; replay their seeds:\n%s\n' "$random" >&2
	exit 1
fi
if [ -n "$failed" ]; then
	printf 'These tests are flaky; they have passed only in their second run:\n%s\n' "$failed" >&2
fi
