#!/usr/bin/env bash
# Runs the Make targets of the release check in a worktree of one commit, and keeps their results under its hash.
# Usage: tools/release-check.sh run [TARGET...] | report
# The Makefile calls it, and sets BARNABAS_TOOLS and the lists of targets BLOCKING and ADVISORY. See docs/dev/RELEASING.md.
set -euo pipefail
shopt -s nullglob

die() { echo "release-check: $*" >&2; exit 2; }
resolve() { git rev-parse --verify --quiet "$1^{commit}" || die "$1 is not a commit of this repository"; }

results=$BARNABAS_TOOLS/release-check
candidate=$(resolve "${CANDIDATE:-HEAD}")
since=$(resolve "${SINCE:-$candidate}")
git merge-base --is-ancestor "$since" "$candidate" || die "SINCE must be an ancestor of the candidate"
if [ -z "${CANDIDATE:-}" ] && [ -n "$(git status --porcelain)" ]; then
	die "the working tree has uncommitted changes: commit them, or ignore them with CANDIDATE=HEAD"
fi

# attempts TARGET prints the directories of the finished attempts that count for the candidate, oldest first.
attempts() {
	local commit result
	for commit in "$since" $(git rev-list --reverse "$since..$candidate"); do
		for result in "$results/$commit/$1"/*/result; do dirname "$result"; done
	done
}

has_passed() { grep -qs ^passed "$(attempts "$1" | tail -n 1)/result"; }

# run_target TARGET writes the result last, so that an interrupted attempt has none.
run_target() {
	local earlier=("$results/$candidate/$1"/*) begun=$SECONDS verdict=passed attempt
	attempt=$results/$candidate/$1/$(printf %03d $((${#earlier[@]} + 1)))
	mkdir -p "$attempt"
	echo "+ make $1  (log: $attempt/log)"
	CI=true JUNIT_DIR=$attempt MAKEFLAGS= make -k -C "$worktree" "$1" >"$attempt/log" 2>&1 || verdict=failed
	echo "$verdict at ${candidate:0:8} in $(((SECONDS - begun + 59) / 60)) min" >"$attempt/result"
}

run() {
	local name target targets=$*
	for name in BARNABAS_BIN BARNABAS_DIST BARNABAS_PREVIOUS_BIN BARNABAS_UPDATE BARNABAS_APACHE_TESTS BENCH PLANT RUN; do
		[ -z "${!name:-}" ] || die "$name is set, which changes what the tests check: unset it"
	done
	for target in "$@"; do
		[[ " $BLOCKING $ADVISORY " = *" $target "* ]] || die "there is no part $target: choose from $BLOCKING $ADVISORY"
	done
	if [ $# = 0 ]; then
		for target in $BLOCKING $ADVISORY; do has_passed "$target" || targets+=" $target"; done
	fi
	worktree=$(mktemp -d)
	chmod 755 "$worktree" # some tests run the binary as another user
	git worktree add --quiet --detach "$worktree" "$candidate"
	trap 'git worktree remove --force "$worktree"' EXIT
	trap 'exit 130' INT TERM HUP
	for target in $targets; do run_target "$target"; done
}

report_target() {
	local attempt last= files
	while read -r attempt; do
		echo "$1: $(cat "$attempt/result")"
		last=$attempt
	done < <(attempts "$1")
	[ -n "$last" ] || { echo "$1: not run"; return; }
	files=("$last"/*/junit.xml)
	# The verdict is that of the target, which also covers its builds.
	[ ${#files[@]} = 0 ] || go run ./tools/testsummary "${files[@]}" 2>&1 | sed 's/^/    /' || true
	has_passed "$1" || echo "    see $last/log"
}

report() {
	local target missing=
	for target in $BLOCKING; do
		report_target "$target"
		has_passed "$target" || missing+=" $target"
	done
	echo "These do not block a release:"
	for target in $ADVISORY; do report_target "$target"; done
	[ -z "$missing" ] || { echo "FAIL: ${candidate:0:8} has not passed$missing"; exit 1; }
	echo "PASS: ${candidate:0:8} has passed the release check"
}

case ${1:-} in
run) run "${@:2}" ;;
report) ;;
*) die "usage: tools/release-check.sh run [TARGET...] | report" ;;
esac
report
