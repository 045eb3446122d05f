#!/bin/bash
# Runs the explorer of package log with its background goroutines, interleaved at every file operation and lock.
# The arguments are flags of the test, such as -explore.count 1000.
#
# The explorer runs on a fake clock, which advances only while all goroutines are known to wait. A goroutine that waits for a
# sync.Mutex does not count. So the package is built with interleavedMutex in its place. No file of the source tree changes.
set -eu
cd "$(dirname "$(go env GOMOD)")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
separator=
echo '{"Replace": {' > "$work/overlay.json"
for file in $(grep -lE 'sync\.(RW)?Mutex' log/*.go | grep -v _test.go); do
	{ sed -E 's/sync\.(RW)?Mutex/interleavedMutex/' "$file"; echo 'var _ sync.Once'; } > "$work/${file#log/}"
	echo "$separator\"$PWD/$file\": \"$work/${file#log/}\"" >> "$work/overlay.json"
	separator=,
done
echo '}}' >> "$work/overlay.json"
go test -vet=off -overlay "$work/overlay.json" -count=1 -timeout 10h -v ./log -run TestRandomHistoriesKeepAllPromises "$@"
