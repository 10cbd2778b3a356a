package kafka

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestRequestPhasesSumToTheTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		timer := phaseTimer{recorder: activity.New()}
		cl := &call{api: &api{name: "Produce"}, arrived: time.Now(), handlingTime: 30 * ms, spent: spent{disk: 8 * ms, followers: 20 * ms}}
		timer.noteResponseReady(cl, true, 0, 135*ms, 100*ms)
		time.Sleep(140 * ms)
		timer.noteResponsesSent(cl.arrived.Add(137 * ms))
		produce := timer.recorder.APIs.Get("Produce")
		for phase, want := range map[activity.Phase]float64{
			activity.RequestQueue: 5, activity.Local: 10, activity.Remote: 20, activity.ResponseQueue: 2, activity.ResponseSend: 3, activity.Total: 40,
		} {
			got := produce.Times[phase].Summary().Max
			if got != want {
				t.Errorf("phase %d took %v ms, want %v", phase, got, want)
			}
		}

		timer.noteResponseReady(cl, false, 0, 135*ms, 0) // acks=0 is counted without a write
		if produce.Requests.Count() != 2 || timer.recorder.UnsentResponses.Load() != 0 {
			t.Errorf("%d requests, %d unsent responses", produce.Requests.Count(), timer.recorder.UnsentResponses.Load())
		}
	})
}
