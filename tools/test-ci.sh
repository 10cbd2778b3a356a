#!/usr/bin/env bash
# Runs every test without a build tag exactly once, in stages that suit a small machine. `make test-ci` calls it.
# Usage: tools/test-ci.sh [--after-test SHORT_PACKAGES CLUSTER_TESTS] [PACKAGE...]
#        tools/test-ci.sh --left-to-test SHORT_PACKAGES
#        tools/test-ci.sh --race-clusters
# SHORT_PACKAGES are those that `make test` can run with -short, and CLUSTER_TESTS is the pattern of its cluster tests.
# --after-test leaves out those that --left-to-test prints. -short changes nothing in them, and they need no race detector.
# --race-clusters runs the clusters in virtual time for which CI has no race detector, with it.
set -euo pipefail

mode=${1:-} short_packages= ran_clusters='^$'
case $mode in
--after-test) short_packages=$2 ran_clusters=$3 && shift 3 ;;
--left-to-test) short_packages=$2 && shift 2 ;;
--race-clusters) shift ;;
esac

# The unit tests of these packages run with the race detector. The others are pure or mostly sequential.
concurrent='^\./((groupcoord|partition|zkcompat)(/internal/.*)?|partition/share|raftmeta(/internal/transport)?|internal/cluster/peer'
concurrent+='|server/kafka(/auth|/transport)?|server/node/(control|diskguard))$'
integration='^\./integration(/|$)'
# So do the clusters in virtual time of these packages.
racing_subjects='^\./integration/test/(failover|groups)$'

# These repeat one workload many times, or idle for virtual hours. Only `make race-all` runs them with the race detector.
repetitive='TestBackupFromBeforeAMove|TestOldBackupLosesNoRecords|TestOneDiskFaultLosesNoRecords|TestOperatorAcceptsLostDisk'
repetitive+='|TestRetentionAfterAClockThatWasBehind|TestRetentionByTime|TestRetentionOfOddTimestamps'
repetitive+='|TestResponsesLikeKafka111|TestLockStep|TestZnodeACLsMatchZooKeeper'
source tools/process-tests.sh

# The slowest packages start first, so that none runs alone at the end.
[ $# != 0 ] || set -- partition server/kafka zkcompat raftmeta partition/internal/journal \
	cli transfer/migrate transfer/migrate/switchover partition/log raftmeta/state integration/test/failover integration/test/groups ...
packages=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${@/#/./}" | sed "s|^$(go list -m)|.|")
[ -n "$packages" ] || { echo "test-ci: every test in $* needs a build tag: see docs/dev/TESTING.md" >&2; exit 2; }

matching() { grep "$@" || [ $? = 1 ]; }
unit=$(matching -Ev -e "$concurrent" -e "$integration" <<<"$packages")
racing=$(matching -E "$concurrent" <<<"$packages")
exploring=$(matching -E "$explorers" <<<"$packages")
clusters=$(matching -E "$integration" <<<"$packages" | matching -Ev "$explorers")
racing_clusters=$(matching -E "$racing_subjects" <<<"$clusters")
other_clusters=$(matching -Ev "$racing_subjects" <<<"$clusters")
real_time="^($on_processes|$on_many_processes)\$"

# Prints the unit packages whose tests, or a package that they import, may skip a test or do less under -short.
may_be_shortened() {
	local module pattern='testing\.Short\(\)|\.Skip(f|Now)?\(' helpers
	module=$(go list -m)
	git grep --untracked -lE "$pattern" -- '*_test.go' | sed 's|^|./|; s|/[^/]*$||'
	helpers=$(git grep --untracked -lE "$pattern" -- '*.go' ':!*_test.go' | sed "s|^| $module/|; s|/[^/]*\$| |")
	go list -test -f '{{.ImportPath}} {{join .Deps " "}} ' $unit | matching -E "$helpers" | sed -n "s|^$module\([^ ]*\)\.test .*|.\1|p"
}

left_to_test=
if [ -n "$short_packages" ] && [ -n "$unit" ]; then
	shortened=$(may_be_shortened)
	left_to_test=$(tr ' ' '\n' <<<"$short_packages" | matching -Fx "$unit" | matching -Fvx "$shortened")
	unit=$(matching -Fvx "$left_to_test" <<<"$unit")
fi
if [ "$mode" = --left-to-test ]; then
	echo "$left_to_test"
	exit
fi

source tools/stages.sh

# test_stage NAME PACKAGES FLAG...
test_stage() {
	# -count=1: Go's test cache does not see changes to a broker that runs as a process.
	[ -z "$2" ] || stage "$1" tools/gotest.sh -count=1 -timeout=45m "${@:3}" $2
}

# test_beside NAME PACKAGES FLAG... starts tests at the lowest priority. They must not depend on real time.
# finish_test_beside waits for them, as a stage that prints their output.
test_beside() {
	beside_name=$1 beside_pid=
	[ -n "$2" ] || return 0
	beside_log=$(mktemp)
	nice -n 19 tools/gotest.sh -count=1 -timeout=45m "${@:3}" $2 >"$beside_log" 2>&1 &
	beside_pid=$!
}
finish_test_beside() { [ -z "$beside_pid" ] || stage "rest of the $beside_name" await_test_beside; }
await_test_beside() {
	local status=0
	wait "$beside_pid" || status=$?
	cat "$beside_log"
	rm "$beside_log"
	return $status
}

# stage_of_tests NAME PACKAGES TESTS FLAG... links only the packages that have one of the tests.
stage_of_tests() {
	local package having=
	for package in $2; do
		if grep -qE "^func ($3)\(" "$package"/*_test.go; then having+=" $package"; fi
	done
	test_stage "$1" "$having" -run="^($3)\$" "${@:4}"
}

# The race detector needs cgo. The programs that tests build do not, and so share the build cache of `make build`.
# The arithmetic of TLS handshakes is not instrumented. It works on its callers' values, and took a third of the time.
race_stage() {
	local package uninstrumented=()
	for package in edwards25519 nistec mlkem bigmod sha3; do
		uninstrumented+=("-gcflags=crypto/internal/fips140/$package/...=-race=false -dwarf=false")
	done
	CGO_ENABLED=1 test_stage "$@" -race "${uninstrumented[@]}" '-exec=env CGO_ENABLED=0'
}

if [ "$mode" = --race-clusters ]; then
	race_stage "other clusters with the race detector" "$other_clusters" -p=2 -parallel=1 -timeout=90m -skip="$real_time"
	report_stages
	exit
fi

# Most unit tests and processes wait, so more of them run at once than a small machine has cores.
test_stage "unit tests" "$unit" -p=4
race_stage "concurrent unit tests" "$racing" -p=3 -skip="^($repetitive)\$"
stage_of_tests "repetitive unit tests" "$racing" "$repetitive" -p=3
stage_of_tests "clusters with many clients" "$clusters" "$on_many_processes" -p=1 -parallel=1
stage_of_tests "clusters of processes" "$clusters" "$on_processes" -p=3 -parallel=1 -skip="$ran_clusters"
# Each cluster in virtual time keeps a core busy. The failover tests take longest, so the simulations get what they leave.
test_beside "simulations" "$exploring" -parallel=2
race_stage "failover and groups" "$racing_clusters" -p=2 -parallel=1 -skip="$real_time"
finish_test_beside
test_stage "other clusters in virtual time" "$other_clusters" -p=3 -parallel=1 -skip="$real_time"
report_stages
