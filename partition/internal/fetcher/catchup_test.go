package fetcher

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

func TestCatchUpPausesOnlyWhileItGains(t *testing.T) {
	for name, c := range map[string]struct {
		watermarks           [2]id.Offset
		needed, quiet, pause bool
	}{
		"far behind":         {watermarks: [2]id.Offset{9e6, 9e6 + 10}, pause: true},
		"barely gaining":     {watermarks: [2]id.Offset{9e6, 9e6 + 90_000}},
		"nearly caught up":   {watermarks: [2]id.Offset{250_000, 250_000}},
		"needed by the ISR":  {watermarks: [2]id.Offset{9e6, 9e6}, needed: true},
		"no producer waits":  {watermarks: [2]id.Offset{9e6, 9e6}, quiet: true},
		"leader not serving": {watermarks: [2]id.Offset{-1, -1}},
	} {
		t.Run(name, func(t *testing.T) {
			withSession(t, func(t *testing.T, pool *Pool[*fakeSink], src *fakeSource, a, b *fakeSink) {
				pool.fetchers[route{leader: 1}].cfg.MayPause = func(s *fakeSink) bool { return s == a && !c.needed }
				const fetchTime = 10 * time.Millisecond
				respond := func(watermark id.Offset) {
					time.Sleep(fetchTime)
					if !c.quiet {
						pool.env.Pressure.Committed(time.Second)
					}
					src.responses <- []replication.Response{
						{Key: a.Key(), Records: make([]byte, 100_000), HighWatermark: watermark}, {Key: b.Key(), Records: []byte("x")}}
				}
				respond(c.watermarks[0])
				src.expect("0@100000", "1@1")
				respond(c.watermarks[1])
				if !c.pause {
					src.expect("0@200000", "1@2")
					return
				}
				wait := src.expect("-0", "1@2").MaxWait
				if wait < fetchTime || wait > 3*fetchTime {
					t.Errorf("paused for %v after a fetch of %v", wait, fetchTime)
				}
				time.Sleep(wait)
				src.responses <- nil
				src.expect("0@200000")
			})
		})
	}
}
