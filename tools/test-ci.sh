#!/usr/bin/env bash
# Runs every test without a build tag exactly once, in stages that suit a small machine. `make test-ci` calls it.
# Usage: tools/test-ci.sh [--after-test SHORT_PACKAGES CLUSTER_TESTS] [PACKAGE...]
# --after-test names what `make test` has run: a list of packages with -short, and a pattern of cluster tests.
set -euo pipefail

ran_short= ran_clusters='^$'
if [ "${1:-}" = --after-test ]; then
	ran_short=$2
	ran_clusters=$3
	shift 3
fi

# The unit tests of these packages run with the race detector. The others are pure or mostly sequential.
concurrent='^\./((broker|cluster|groupcoord|partition|sharepartition|zkcompat)(/internal/.*)?|raftmeta(/internal/transport)?|node/(control|internal/diskguard))$'
integration='^\./integration(/|$)'

# These repeat one workload many times, or idle for virtual hours. Only `make race-all` runs them with the race detector.
repetitive='TestBackupFromBeforeAMove|TestOldBackupLosesNoRecords|TestOneDiskFaultLosesNoRecords|TestOperatorAcceptsLostDisk'
repetitive+='|TestRetentionAfterAClockThatWasBehind|TestRetentionByTime|TestRetentionOfOddTimestamps'
repetitive+='|TestResponsesLikeKafka111|TestLockStep|TestZnodeACLsMatchZooKeeper'
source tools/process-tests.sh

# The slowest packages start first, so that none runs alone at the end.
[ $# != 0 ] || set -- broker zkcompat cli raftmeta partition partition/log integration/failover integration/groups ...
packages=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${@/#/./}" | sed "s|^$(go list -m)|.|")
[ -n "$packages" ] || { echo "test-ci: every test in $* needs a build tag: see docs/TESTING.md" >&2; exit 2; }

matching() { grep -E "$@" || [ $? = 1 ]; }
unit=$(matching -v -e "$concurrent" -e "$integration" <<<"$packages")
racing=$(matching "$concurrent" <<<"$packages")
exploring=$(matching "$explorers" <<<"$packages")
clusters=$(matching "$integration" <<<"$packages" | matching -v "$explorers")

# Prints the unit packages whose tests, or a package that they import, may skip a test or do less under -short.
may_be_shortened() {
	local module pattern='testing\.Short\(\)|\.Skip(f|Now)?\(' helpers
	module=$(go list -m)
	git grep --untracked -lE "$pattern" -- '*_test.go' | sed 's|^|./|; s|/[^/]*$||'
	helpers=$(git grep --untracked -lE "$pattern" -- '*.go' ':!*_test.go' | sed "s|^| $module/|; s|/[^/]*\$| |")
	go list -test -f '{{.ImportPath}} {{join .Deps " "}} ' $unit | matching "$helpers" | sed -n "s|^$module\([^ ]*\)\.test .*|.\1|p"
}

if [ -n "$ran_short" ] && [ -n "$unit" ]; then
	shortened=$(may_be_shortened)
	complete=$(tr ' ' '\n' <<<"$ran_short" | matching -vx "$shortened")
	unit=$(matching -vx "$complete" <<<"$unit")
fi

failed=()
# stage NAME PACKAGES FLAG... continues after a failure, so that one run reports every failed test.
stage() {
	[ -n "$2" ] || return 0
	echo "+ $1 (after $SECONDS s)"
	# -count=1: Go's test cache does not see changes to a broker that runs as a process.
	tools/gotest.sh -count=1 -timeout=45m "${@:3}" $2 || failed+=("$1")
}

# stage_of_tests NAME PACKAGES TESTS FLAG... links only the packages that have one of the tests.
stage_of_tests() {
	local package having=
	for package in $2; do
		if grep -qE "^func ($3)\(" "$package"/*_test.go; then having+=" $package"; fi
	done
	stage "$1" "$having" -run="^($3)\$" "${@:4}"
}

# The race detector needs cgo. The programs that tests build do not, and so share the build cache of `make build`.
race_stage() { CGO_ENABLED=1 stage "$@" -race '-exec=env CGO_ENABLED=0'; }

# Most unit tests and processes wait, so more of them run at once than a small machine has cores.
stage "unit tests" "$unit" -p=4
race_stage "concurrent unit tests" "$racing" -p=3 -skip="^($repetitive)\$"
stage_of_tests "repetitive unit tests" "$racing" "$repetitive" -p=3
stage_of_tests "clusters with many clients" "$clusters" "$on_many_processes" -p=1 -parallel=1
stage_of_tests "clusters of processes" "$clusters" "$on_processes" -p=3 -parallel=1 -skip="$ran_clusters"
# Each cluster in virtual time keeps a core busy, so only two run at once.
stage "simulations" "$exploring" -parallel=2
race_stage "clusters in virtual time" "$clusters" -p=2 -parallel=1 -skip="^($on_processes|$on_many_processes)\$"

if [ ${#failed[@]} != 0 ]; then
	printf 'FAIL: %s: see the lines above that begin with "failed:" or "FAIL"\n' "${failed[@]}"
	exit 1
fi
