#!/usr/bin/env bash
# Fails when the API of barnabastest is incompatible with that of the last release. Usage: tools/apidiff.sh [commit]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
dir=${BARNABAS_TOOLS:-$PWD/.tools}
release=${1:-$(awk 'END { print $3 }' internal/testtool/releases/releases.txt)}
package=$(go list -m)/barnabastest

if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "apidiff: skipped, because this clone lacks commit $release (run git fetch --unshallow)"
	[ "${CI:-}" != true ]
	exit
fi

GOBIN="$dir/bin" go install "golang.org/x/exp/cmd/apidiff@$(go list -m -f '{{.Version}}' golang.org/x/exp)"
api=$dir/api-barnabastest-$release-$(go env GOVERSION)
if [ ! -e "$api" ]; then
	tree=$(mktemp -d)
	trap 'rm -rf "$tree"' EXIT
	git archive "$release" | tar -x -C "$tree"
	(cd "$tree" && "$dir/bin/apidiff" -w "$api.part" "$package")
	mv "$api.part" "$api"
fi

report=$("$dir/bin/apidiff" -incompatible "$api" "$package")
if grep . <<<"$report"; then
	echo "apidiff: these changes break tests written against commit $release" >&2
	exit 1
fi
