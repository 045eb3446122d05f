#!/usr/bin/env bash
# Lists or runs the tests that a build tag adds, in all modules. go test alone would also run the tests of the earlier tiers.
#
#   tests/tier.sh list TAG [PATH...]               prints the files with these tests; each is a job of the nightly workflow
#   tests/tier.sh run TAG [PATH...] -- COMMAND...  runs `COMMAND -run TESTS PACKAGES` in each module that has some
#
# Run it in the root of the repository. A PATH is a file, a folder, or another pathspec of git.
set -euo pipefail
action=$1 tag=$2
shift 2
paths=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
	paths+=("$1")
	shift
done
shift || true

declaration='^func Test[[:alnum:]_]*\([a-z_]+ \*testing\.T\)'
if ! files=$(git grep --untracked -lE --all-match -e "^//go:build (.* )?$tag( |\$)" -e "$declaration" -- "${paths[@]}" | grep '_test\.go$'); then
	echo "no test in ${paths[*]:-the repository} has the build tag $tag" >&2
	exit 1
fi
if [ "$action" = list ]; then
	echo "$files"
	exit
fi

declare -A tests packages # by the folder of the module
for file in $files; do
	package=$(dirname "./$file")
	module=$package
	while [ ! -e "$module/go.mod" ] && [ "$module" != . ]; do
		module=$(dirname "$module")
	done
	tests[$module]+=$(grep -E "$declaration" "$file" | sed -E 's/^func ([^(]+).*/|\1/' | tr -d '\n')
	packages[$module]+=".${package#"$module"}"$'\n'
done

status=0
for module in "${!tests[@]}"; do
	mapfile -t unique < <(printf %s "${packages[$module]}" | sort -u)
	(cd "$module" && "$@" -run "^(${tests[$module]#|})\$" "${unique[@]}") || status=1
done
exit $status
