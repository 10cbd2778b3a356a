# shellcheck shell=bash
# Timed stages, for .ci/run and test-ci.sh.

stage_results=()
stages_failed=0

# stage NAME COMMAND... continues after a failure, so that one run reports every failed test.
stage() {
	local began=$SECONDS result=ok
	echo "+ $1"
	if ! "${@:2}"; then
		result=FAIL
		stages_failed=1
	fi
	result=$(printf '%-4s %5d s  %s' $result $((SECONDS - began)) "$1")
	stage_results+=("$result")
	echo "+ $result"
}

# report_stages prints the result and duration of each stage, and fails if one of them did.
report_stages() {
	printf '%s\n' '' ${stage_results[@]+"${stage_results[@]}"}
	printf '%10d s  in total\n' $SECONDS
	[ $stages_failed = 0 ] || echo 'FAIL: see the lines above that begin with "failed:" or "FAIL"'
	return $stages_failed
}
