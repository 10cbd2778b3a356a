package kafka

import (
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file divides a request's total time, from its arrival to its encoded response, for the metrics and the
// slow request log. One part is call.handlingTime, in which the request was decoded or handled, waits included.
// Waits that the client has asked for, such as long polls, do not make a request slow.

// spent breaks down a request's latency.
type spent struct {
	parked    time.Duration // intentional waiting, for records or other group members
	disk      time.Duration // local reads, writes and syncs
	followers time.Duration // waiting for replication after the local sync
}

// QueueMetrics is an optional extension of Metrics.
type QueueMetrics interface {
	// Queued reports how long a request waited to be handled.
	Queued(api string, waited time.Duration)
}

// observe records metrics for a completed request, and logs it if it was slow. It also sets cl.spent.parked for
// the APIs whose handlers do not measure it, and moves c.longPollEnded to the end of a request that was parked.
// The fast, error-free path does not allocate.
func (c *conn) observe(cl *call, resp kmsg.Response, total time.Duration) {
	cfg := &c.srv.cfg
	cfg.Metrics.Request(cl.api.name, cl.version, cl.clientID, total)
	code := cl.api.firstError(resp)
	if code != 0 {
		cfg.Metrics.Failed(cl.api.name, code)
	}
	switch kmsg.Key(cl.api.key) {
	case kmsg.JoinGroup, kmsg.SyncGroup, kmsg.ShareFetch:
		cl.spent.parked = cl.handlingTime // all of it counts as waiting
	}
	behindPoll := max(c.longPollEnded.Sub(cl.arrived), 0) // time queued behind the client's own long poll
	if cl.spent.parked > 0 {
		c.longPollEnded = cl.arrived.Add(total)
	}
	if m, ok := cfg.Metrics.(QueueMetrics); ok {
		m.Queued(cl.api.name, max(cl.queueTime(total)-behindPoll, 0))
	}
	// The phase times, for Kafka's MBeans, are complete only once the response has been written.
	c.phases.noteResponseReady(cl, resp != nil, code, total, behindPoll)
	if cfg.SlowRequest > 0 && total-cl.spent.parked-behindPoll >= cfg.SlowRequest {
		c.logSlow(cl, total)
	}
}

// queueTime is the part of a request's total time in which it was neither handled nor waiting for
// its own result.
func (c *call) queueTime(total time.Duration) time.Duration {
	return max(total-max(c.handlingTime, c.spent.parked+c.spent.disk+c.spent.followers), 0)
}

// logSlow logs a latency breakdown that sums to the total. Time in which a Produce is both queued
// and waiting for acks counts as the latter.
func (c *conn) logSlow(cl *call, total time.Duration) {
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	s := cl.spent
	rest := max(total-s.parked-s.disk-s.followers, 0)
	queue := cl.queueTime(total)
	c.srv.lines.Log(c.srv.log, slog.LevelInfo, lineKind{why: "slow", key: cl.api.key}, cl.arrived.Add(total), "broker: slow request",
		"api", cl.api.name, "version", cl.version, "client", shortened(cl.clientID), "address", c.addr,
		"took", ms(total-s.parked), "queue", ms(queue), "disk", ms(s.disk), "followers", ms(s.followers), "other", ms(rest-queue))
}
