package kafka

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
)

// phaseTimer completes the timing of a connection's requests when their responses are written.
// Only the connection's responder uses it. It stays empty without Config.Activity.
type phaseTimer struct {
	recorder *activity.Recorder
	unsent   []unsentResponse
}

type unsentResponse struct {
	activity.Request
	ready time.Time
}

// queued notes a request whose response became ready after took. behind is the time that it spent
// behind its client's long poll, during which Kafka would not have read it yet.
func (p *phaseTimer) queued(cl *call, hasResponse bool, code int16, took, behind time.Duration) {
	if p.recorder == nil {
		return
	}
	queue := cl.queueTime(took)
	remote := cl.spent.parked + cl.spent.followers
	req := activity.Request{API: cl.api.name, Version: cl.version, Error: code}
	req.Times[activity.RequestQueue] = max(queue-behind, 0)
	req.Times[activity.Local] = max(took-queue-remote, 0)
	req.Times[activity.Remote] = remote
	req.Times[activity.Throttle] = time.Duration(cl.throttleTime.Load())
	if !hasResponse { // acks=0
		p.recorder.Completed(req)
		return
	}
	p.unsent = append(p.unsent, unsentResponse{req, cl.arrived.Add(took)})
	p.recorder.UnsentResponses.Add(1)
}

// sent records the queued requests. Their write started at began and has just ended.
func (p *phaseTimer) sent(began time.Time) {
	took := time.Since(began)
	for _, u := range p.unsent {
		u.Times[activity.ResponseQueue] = began.Sub(u.ready)
		u.Times[activity.ResponseSend] = took
		p.recorder.Completed(u.Request)
	}
	p.drop()
}

// drop forgets the queued requests.
func (p *phaseTimer) drop() {
	if len(p.unsent) > 0 {
		p.recorder.UnsentResponses.Add(-int64(len(p.unsent)))
		p.unsent = p.unsent[:0]
	}
}
