package maintenance

import (
	"log/slog"
	"testing"
	"time"
)

// Retention adopts a clock jump only after it has been stable for an hour and the Raft leader's
// clock agrees.
func TestJumpsOfTheClock(t *testing.T) {
	const minute, day = int64(60_000), int64(24 * 3600_000)
	permanent := func(int64) int64 { return day }
	for _, c := range []struct {
		name  string
		off   func(minute int64) int64 // system clock offset in ms
		alone bool                     // the Raft leader's clock did not jump
		want  int64                    // retention clock offset after two hours
	}{
		{"permanent", permanent, false, day},
		{"permanent, local only", permanent, true, 0},
		{"permanent, backwards", func(int64) int64 { return -day }, false, -day},
		{"for less than an hour", func(m int64) int64 { return day * min(1, (59-m%60)/9) }, false, 0},
		{"repeated", func(m int64) int64 { return day * (m / 50) }, false, 0},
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
			t.Errorf("%s: the retention clock is off by %d ms, want %d", c.name, got, c.want)
		}
	}
}
