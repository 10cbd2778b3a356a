#!/usr/bin/env bash
# Lists the conditions of some packages that decide nothing in any test of CI that runs in one process.
# With SAMPLE, it plants that many random faults instead, and reports which of them the short tests catch.
# It reports and does not gate: a failed test is only mentioned. `make undecided` calls it.
# Usage: [TESTS='PACKAGE...'] [SAMPLE=20 [SEED=1]] tools/undecided.sh PACKAGE[:FILES]...
set -euo pipefail
source tools/process-tests.sh
[ $# != 0 ] || { echo "undecided: name the packages, as in: make undecided PACKAGE='partition/log partition/replication'" >&2; exit 2; }

out=$(mktemp -d)
trap 'rm -r "$out"' EXIT
go run ./tools/undecided instrument "$out" "$@"

# Only a test binary that contains one of the packages can decide anything.
module=$(go list -m)
packages=("${@%%:*}")
candidates=$(printf './%s ' ${TESTS:-...})
tests=$(go list -test -f '{{.ImportPath}} {{join .Deps " "}} ' $candidates | grep -F "$(go list -f ' {{.ImportPath}} ' "${packages[@]/#/./}")" |
	sed -n "s|^$module\([^ ]*\)\.test .*|.\1|p" | grep -Ev "$explorers") ||
	{ echo "undecided: no test in $candidates uses $*" >&2; exit 2; }

for package in $tests; do
	case $package in
	./integration/*) clusters+=" $package" ;;
	*) unit+=" $package" ;;
	esac
done
if [ -n "${SAMPLE:-}" ]; then
	go run ./tools/undecided plant "$out" "${SEED:-$RANDOM}" "$SAMPLE" ${unit:-}
	exit
fi

run() {
	UNDECIDED_LOG=$out/decided CI=true RAPID_SEED=1 go test -vet=off -count=1 -timeout=60m -overlay "$out/overlay.json" "$@" >&2 ||
		echo "undecided: some tests failed, so the list may be too long" >&2
}
[ -z "${unit:-}" ] || run $unit
[ -z "${clusters:-}" ] || run -parallel=1 -skip="^($on_processes|$on_many_processes)\$" $clusters
go run ./tools/undecided report "$out"
