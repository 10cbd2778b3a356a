package env

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestPauseFollowsCommitLatency(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ commit, ago, want time.Duration }{
		"fast disk":         {commit: ms / 2},
		"contended":         {commit: 2 * ms, want: 10 * ms},
		"very slow disk":    {commit: time.Second, want: 20 * ms},
		"producers stopped": {commit: time.Second, ago: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var p Pressure
			for range 100 {
				p.Committed(c.commit)
			}
			time.Sleep(c.ago)
			if got := p.Pause(640_000, 10*ms).Round(ms); got != c.want {
				t.Errorf("%s: paused %v, want %v", name, got, c.want)
			}
		})
	}
}
