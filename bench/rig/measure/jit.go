package measure

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// This file measures how much of their CPU time JVMs spend compiling. On few cores a JVM shows a
// steady rate long before it is warm, because its compiler competes with the load. Linux only.

// attempts is how often Measure tries to get figures from a warm peer.
const attempts = 3

// NotWarm stands in a table in place of a ratio to a peer that was not warm.
const NotWarm = "not warm"

// IsJITWarm reports whether the compilers' share of a peer's CPU time is low enough to publish a ratio.
// A share that prints as 10% is not.
func IsJITWarm(share float64) bool { return math.Round(100*share) < 10 }

// UntilJITWarm runs a measurement, which returns the compilers' share. It starts again if the peer was
// not warm, so that the discarded rounds serve as warm-up. The last attempt stands in any case.
func UntilJITWarm(measurement func() (share float64, err error)) error {
	for range attempts {
		if share, err := measurement(); err != nil || IsJITWarm(share) {
			return err
		}
	}
	return nil
}

// AwaitJIT repeats a round of load until the processes compile little during one, or until the limit.
func AwaitJIT(pids []int, limit time.Duration, round func() error) error {
	for began := time.Now(); time.Since(began) < limit; {
		if share, err := JITShare(pids, round); err != nil || IsJITWarm(share) {
			return err
		}
	}
	return nil
}

// JITShare returns the fraction of the processes' CPU time that compiler threads use while work runs.
func JITShare(pids []int, work func() error) (float64, error) {
	compilers := compilerTimes(pids)
	before, err := CPU(pids)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	var compiling time.Duration
	for thread, used := range compilerTimes(pids) {
		compiling += used - compilers[thread]
	}
	after, err := CPU(pids)
	return float64(compiling) / float64(max(after-before, 1)), err
}

// compilerTimes returns the CPU time of each HotSpot compiler thread.
func compilerTimes(pids []int) map[string]time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ
	times := map[string]time.Duration{}
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		for _, thread := range threads {
			stat, _ := os.ReadFile(thread) // the thread may have ended
			if _, fields, found := strings.Cut(string(stat), " CompilerThre) "); found {
				for _, ticks := range strings.Fields(fields)[11:13] { // utime, stime
					n, _ := strconv.Atoi(ticks)
					times[thread] += time.Duration(n) * tick
				}
			}
		}
	}
	return times
}
