package slowdisk

import (
	"testing"
	"time"
)

func round(own time.Duration, peers ...time.Duration) outlierRound {
	r := outlierRound{Own: own * time.Millisecond}
	for _, p := range peers {
		r.Peers = append(r.Peers, p*time.Millisecond)
	}
	return r
}

var slow, fast = round(300, 2, 3), round(2, 2, 3)

type run struct {
	outlierDetector
	now time.Duration
}

// secondsUntilChange repeats the rounds, one per second, until Outlier changes. It returns 0 if two
// hours pass first.
func (r *run) secondsUntilChange(rounds ...outlierRound) int {
	before := r.Outlier()
	for i := range 7200 {
		r.now += time.Second
		if r.Observe(rounds[i%len(rounds)], r.now); r.Outlier() != before {
			return i + 1
		}
	}
	return 0
}

func TestOnlyAPersistentOutlierIsDemoted(t *testing.T) {
	for name, c := range map[string]struct {
		rounds   []outlierRound
		after    int
		reported bool
	}{
		"one slow disk":            {[]outlierRound{slow}, 8, true},
		"with a rare fast sync":    {[]outlierRound{slow, slow, slow, slow, fast}, 9, true},
		"two of five":              {[]outlierRound{round(300, 300, 2, 2, 2)}, 8, true},
		"two of three":             {[]outlierRound{round(300, 300, 2)}, 0, true},
		"a peer does not respond":  {[]outlierRound{{Own: slow.Own, Peers: slow.Peers[:1], Silent: 1}}, 0, true},
		"all are slow":             {[]outlierRound{round(700, 60, 70)}, 0, false},
		"slower, but fast enough":  {[]outlierRound{round(40, 1, 1)}, 0, false},
		"not much slower":          {[]outlierRound{round(120, 30, 30)}, 0, false},
		"short of CPU":             {[]outlierRound{{Own: slow.Own, Scheduling: 280 * time.Millisecond, Peers: slow.Peers}}, 0, false},
		"stalls of several rounds": {[]outlierRound{slow, slow, slow, slow, slow, slow, fast, fast, fast}, 0, false},
		"no peers":                 {[]outlierRound{round(300)}, 0, false},
	} {
		var r run
		if after := r.secondsUntilChange(c.rounds...); after != c.after || r.Slow() != c.reported {
			t.Errorf("%s: demoted after %d s, reported %v; want %d s, %v", name, after, r.Slow(), c.after, c.reported)
		}
	}
}

func TestRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		rounds []outlierRound
		after  int
	}{
		"fast again":               {[]outlierRound{fast}, 17},
		"all become slow":          {[]outlierRound{round(300, 250, 280)}, 17},
		"just below the threshold": {[]outlierRound{round(45, 2, 3)}, 0},
		"intermittent":             {[]outlierRound{fast, fast, slow}, 0},
	} {
		var r run
		r.secondsUntilChange(slow)
		if after := r.secondsUntilChange(c.rounds...); after != c.after || r.Idle() != (after > 0) {
			t.Errorf("%s: returned after %d s, want %d; idle: %v", name, after, c.after, r.Idle())
		}
	}
}

func TestRelapsesBackOff(t *testing.T) {
	r := run{MaxProbation: 5 * time.Minute}
	relapse := func(probation int) {
		t.Helper()
		r.secondsUntilChange(slow)
		if got := r.secondsUntilChange(fast) - (persistentRounds - 1); got != probation {
			t.Errorf("probation of %d s, want %d", got, probation)
		}
	}
	for _, probation := range []int{10, 40, 160, 300, 300} {
		relapse(probation)
	}
	r.secondsUntilChange(fast)
	relapse(10)
}
