#!/usr/bin/env bash
# Prints the section of CHANGELOG.md about a version, such as 1.2.3. It fails if there is none.
set -euo pipefail
notes=$(awk -v version="$1" '/^## / { inside = ($2 == version); next } inside' "$(dirname "$0")/../CHANGELOG.md")
if [ -z "$notes" ]; then
  echo "CHANGELOG.md has no section \"## $1\"" >&2
  exit 1
fi
echo "$notes"
