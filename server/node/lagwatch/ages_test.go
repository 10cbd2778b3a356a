package lagwatch

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

func TestLagInSecondsIsThatOfTheMetric(t *testing.T) {
	w := newWorld(t)
	w.pass(time.Minute)
	lookUp := func(ask askFunc) lagtime.Age {
		return lagtime.OfSide(askAges(t.Context(), w.state.View(), []string{"g", "missing"}, ask)["g"], false)
	}
	leader := func(_ context.Context, _ id.BrokerID, req request) response {
		return response{Ages: w.tracker.ages(new(w.moment()), req.Groups), HasAges: req.OnlyAges}
	}
	if got := lookUp(leader); got.Seconds < 60 || got != (lagtime.Age{Seconds: int64(w.timing().Seconds)}) {
		t.Errorf("got %+v, and the metric has %+v", got, w.timing())
	}
	oldLeader := func(context.Context, id.BrokerID, request) response { return response{} }
	if got := lookUp(oldLeader); got != lagtime.Unknown {
		t.Errorf("an old leader: %+v", got)
	}
	w.commit(100)
	if got := lookUp(leader); got != (lagtime.Age{}) {
		t.Errorf("without lag: %+v", got)
	}
}
