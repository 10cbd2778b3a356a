package clock

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

type elapsedClock struct{ start time.Time }

func (s elapsedClock) Now() time.Time      { return time.Now() }
func (s elapsedClock) Boot() time.Duration { return time.Since(s.start) + 130*time.Millisecond }

func TestBeatFallsOnMultiples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elapsedClock{time.Now()}
		b := NewBeat(c, 200*time.Millisecond)
		defer b.Stop()
		for want := 200 * time.Millisecond; want <= 2*time.Second; want += 200 * time.Millisecond {
			<-b.C
			if got := c.Boot(); got != want {
				t.Fatalf("tick at %v, not %v", got, want)
			}
			time.Sleep(70 * time.Millisecond) // the receiver's work between ticks
			b.Next()
		}
		<-b.C
		time.Sleep(190 * time.Millisecond) // a slow receiver: the next multiple is too close and is skipped
		b.Next()
		if <-b.C; c.Boot() != 2600*time.Millisecond {
			t.Fatalf("tick at %v", c.Boot())
		}
	})
}
