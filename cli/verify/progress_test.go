package verify

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestStalledClientsAreDetected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRun(newLoad(t.Context(), Options{Rate: 20, Patience: time.Minute}))
		busy, stuck := r.progress.expect("the busy"), r.progress.expect("the stuck")
		for range 100 {
			stuck()
		}
		r.progress.expect("the silent")
		time.AfterFunc(time.Second, stuck)
		go func() {
			for clock.Sleep(t.Context(), 10*time.Second) {
				busy()
			}
		}()
		const want = "[stands still: the silent succeeded 0 times in 1m4s stands still: the stuck succeeded 1 times in 1m4s]"
		if got := fmt.Sprint(r.AwaitProgress(t.Context())); got != want {
			t.Error(got)
		}
	})
}
