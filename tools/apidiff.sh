#!/usr/bin/env bash
# Fails when the exported Go API is incompatible with that of the last release. Usage: tools/apidiff.sh [commit]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
dir=${BARNABAS_TOOLS:-$PWD/.tools}
release=${1:-$(awk 'END { print $3 }' internal/testtool/releases/releases.txt)}
module=$(go list -m)

if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "apidiff: skipped, because this clone lacks commit $release (run git fetch --unshallow)"
	[ "${CI:-}" != true ]
	exit
fi

GOBIN="$dir/bin" go install "golang.org/x/exp/cmd/apidiff@$(go list -m -f '{{.Version}}' golang.org/x/exp)"
api=$dir/api-$release-$(go env GOVERSION)
if [ ! -e "$api" ]; then
	tree=$(mktemp -d)
	trap 'rm -rf "$tree"' EXIT
	git archive "$release" | tar -x -C "$tree"
	(cd "$tree" && "$dir/bin/apidiff" -m -w "$api.part" "$module")
	mv "$api.part" "$api"
fi

report=$("$dir/bin/apidiff" -m -incompatible "$api" "$module" 2> >(grep -v '^Ignoring internal package' >&2))
# These constants name the newest feature level and version, so they change by design.
# integration/model and tools/gotest were commands, which no program can import.
if grep -Ev -e '^$' -e '/(integration/model|tools/gotest): removed$' -e '/(raftmeta/state\.MaxLevel|cli\.Version): value changed' <<<"$report"; then
	echo "apidiff: these changes break programs written against commit $release; keep the old identifiers as aliases or wrappers" >&2
	exit 1
fi
