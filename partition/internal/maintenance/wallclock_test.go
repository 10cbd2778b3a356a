package maintenance

import (
	"log/slog"
	"testing"
	"time"
)

// A clock that has jumped does not count before it has kept to its new time for an hour, nor while the Raft leader's says another.
func TestJumpsOfTheClock(t *testing.T) {
	const minute, day = int64(60_000), int64(24 * 3600_000)
	forGood := func(int64) int64 { return day }
	for _, c := range []struct {
		name  string
		off   func(minute int64) int64 // how far the clock is off
		alone bool                     // the Raft leader's is right
		want  int64                    // how far the time that counts is off after two hours
	}{
		{"for good", forGood, false, day},
		{"for good, alone", forGood, true, 0},
		{"back, for good", func(int64) int64 { return -day }, false, -day},
		{"for less than an hour", func(m int64) int64 { return day * min(1, (59-m%60)/9) }, false, 0},
		{"time and again", func(m int64) int64 { return day * (m / 50) }, false, 0},
	} {
		w := retentionClock{}
		w.own.Store(&reading{})
		for m := range int64(120) {
			boot := time.Duration(m) * time.Minute
			now, leader := m*minute+c.off(m), m*minute+c.off(m)
			if c.alone {
				leader = m * minute
			}
			w.observeLeader(leader, boot)
			w.watch(now, boot, slog.New(slog.DiscardHandler))
		}
		if got := w.own.Load().at(2*time.Hour) - 120*minute; got != c.want {
			t.Errorf("%s: the time that counts is off by %d ms, want %d", c.name, got, c.want)
		}
	}
}
