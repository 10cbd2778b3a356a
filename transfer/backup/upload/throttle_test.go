package upload

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

type fixedPressure float64

func (p fixedPressure) Rate() float64 { return float64(p) }

func TestUploadYieldsWithoutDelayingThePoint(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		pressure        fixedPressure
		quota, estimate int64
		interval, want  time.Duration
	}{
		"no producers":      {interval: time.Minute},
		"producers":         {pressure: 32 * mib, interval: time.Minute, want: 5 * time.Second},
		"very slow commits": {pressure: 1, interval: time.Minute, want: 10 * time.Second},
		"large backlog":     {pressure: 1, estimate: 15 * 80 * mib, interval: time.Minute, want: 2 * time.Second},
		"short interval":    {pressure: 1, interval: 2 * time.Second, want: time.Second},
		"quota":             {pressure: 1, quota: 40 * mib, interval: time.Minute, want: 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSession(t.Context(), &Uploader{BytesPerSecond: c.quota, Interval: c.interval}, &Request{Budget: 30 * time.Second})
			s.began, s.totalBacklog = time.Now(), c.estimate
			j := &job{session: s, cut: &tier.Cut{Pressure: c.pressure}}
			for range 160 {
				if err := j.throttle(t.Context(), mib); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(s.began); took != c.want {
				t.Errorf("%s: 160 MiB took %v, want %v", name, took, c.want)
			}
		})
	}
}
