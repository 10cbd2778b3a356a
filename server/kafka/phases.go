package kafka

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
)

// phaseTimer divides the time of a connection's requests into the phases of Kafka's RequestMetrics MBeans. It
// keeps each request until its response is written.
// Only the connection's responder uses it. It stays empty without Config.Activity.
type phaseTimer struct {
	recorder *activity.Recorder
	unsent   []unsentResponse
}

type unsentResponse struct {
	activity.Request
	ready time.Time
}

// noteResponseReady times a request whose response became ready after total. behindPoll is the time that it spent
// behind its client's long poll, during which Kafka would not have read it yet.
func (p *phaseTimer) noteResponseReady(cl *call, hasResponse bool, code int16, total, behindPoll time.Duration) {
	if p.recorder == nil {
		return
	}
	queue := cl.queueTime(total)
	remote := cl.spent.parked + cl.spent.followers
	req := activity.Request{API: cl.api.name, Version: cl.version, Error: code}
	req.Times[activity.RequestQueue] = max(queue-behindPoll, 0)
	req.Times[activity.Local] = max(total-queue-remote, 0)
	req.Times[activity.Remote] = remote
	req.Times[activity.Throttle] = time.Duration(cl.throttleTime.Load())
	if !hasResponse { // acks=0
		p.recorder.Completed(req)
		return
	}
	p.unsent = append(p.unsent, unsentResponse{req, cl.arrived.Add(total)})
	p.recorder.UnsentResponses.Add(1)
}

// noteResponsesSent records the requests in unsent. Their write started at began and has just ended.
func (p *phaseTimer) noteResponsesSent(began time.Time) {
	took := time.Since(began)
	for _, u := range p.unsent {
		u.Times[activity.ResponseQueue] = began.Sub(u.ready)
		u.Times[activity.ResponseSend] = took
		p.recorder.Completed(u.Request)
	}
	p.dropUnsent()
}

// dropUnsent forgets the requests in unsent.
func (p *phaseTimer) dropUnsent() {
	if len(p.unsent) > 0 {
		p.recorder.UnsentResponses.Add(-int64(len(p.unsent)))
		p.unsent = p.unsent[:0]
	}
}
