#!/usr/bin/env bash
# Runs `go test` under gotestsum, and summarizes the slow, skipped and failed tests. Run it from the repository's root.
# Usage: tools/gotest.sh [--allow-skips] FLAG... ./PACKAGE...
# With CI=true a skipped test fails the run, unless --allow-skips is given.
# The release check sets JUNIT_DIR. The results are then kept there, and a failed test runs once more, alone.
set -euo pipefail

no_skips=false
[ "${CI:-}" != true ] || no_skips=true
flags=(-vet=off) # `make lint` runs vet
packages=()
for argument in "$@"; do
	case $argument in
	--allow-skips) no_skips=false ;;
	./*) packages+=("$argument") ;;
	*) flags+=("$argument") ;;
	esac
done
[ ${#packages[@]} != 0 ] || { echo "gotest: no package has the selected tests" >&2; exit 2; }

options=(--packages "${packages[*]}" --format-hide-empty-pkg --format-icons text --hide-summary skipped --junitfile-testcase-classname relative)
if [ -n "${JUNIT_DIR:-}" ]; then
	results=$(mktemp -d "$JUNIT_DIR/tests.XXXXXX")
	options+=(--format testname --jsonfile "$results/output.json" --rerun-fails=1 --rerun-fails-run-root-test --rerun-fails-abort-on-data-race)
else
	results=$(mktemp -d)
	trap 'rm -r "$results"' EXIT
fi

CGO_ENABLED=0 tools/fetch.sh gotestsum
echo "+ go test ${flags[*]} ${packages[*]}" | cut -c1-160
status=0
"${BARNABAS_TOOLS:-.tools}/bin/gotestsum" "${options[@]}" --junitfile "$results/junit.xml" -- "${flags[@]}" || status=$?
CGO_ENABLED=0 go run ./tools/testsummary -slowest 10 -no-skips=$no_skips "$results/junit.xml"
exit $status
