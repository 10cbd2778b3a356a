package kafka

import (
	"log/slog"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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

// observe records metrics for a completed request, and logs it if it was slow. The fast, error-free
// path does not allocate.
func (c *conn) observe(cl *call, resp kmsg.Response, took time.Duration) {
	cfg := &c.srv.cfg
	cfg.Metrics.Request(cl.api.name, cl.version, cl.clientID, took)
	code := cl.api.firstError(resp)
	if code != 0 {
		cfg.Metrics.Failed(cl.api.name, code)
	}
	switch kmsg.Key(cl.api.key) {
	case kmsg.JoinGroup, kmsg.SyncGroup, kmsg.ShareFetch:
		cl.spent.parked = cl.took
	}
	behind := max(c.unparked.Sub(cl.arrived), 0) // time queued behind the client's own long poll
	if cl.spent.parked > 0 {
		c.unparked = cl.arrived.Add(took)
	}
	if m, ok := cfg.Metrics.(QueueMetrics); ok {
		m.Queued(cl.api.name, max(cl.queueTime(took)-behind, 0))
	}
	c.phases.queued(cl, resp != nil, code, took, behind)
	if cfg.SlowRequest > 0 && took-cl.spent.parked-behind >= cfg.SlowRequest {
		c.logSlow(cl, took)
	}
}

// queueTime is the part of a request's total time in which it was neither handled nor waiting for
// its own result.
func (c *call) queueTime(total time.Duration) time.Duration {
	return max(total-max(c.took, c.spent.parked+c.spent.disk+c.spent.followers), 0)
}

// logSlow logs a latency breakdown that sums to the total. Time in which a Produce is both queued
// and waiting for acks counts as the latter.
func (c *conn) logSlow(cl *call, took time.Duration) {
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	s := cl.spent
	rest := max(took-s.parked-s.disk-s.followers, 0)
	queue := cl.queueTime(took)
	c.srv.lines.Log(c.srv.log, slog.LevelInfo, lineKind{why: "slow", key: cl.api.key}, cl.arrived.Add(took), "broker: slow request",
		"api", cl.api.name, "version", cl.version, "client", shortened(cl.clientID), "address", c.addr,
		"took", ms(took-s.parked), "queue", ms(queue), "disk", ms(s.disk), "followers", ms(s.followers), "other", ms(rest-queue))
}

// shortened truncates a client-supplied name, which can be 32 KB, for display.
func shortened(name string) string { return text(name[:min(len(name), 200)]) }

// firstError is the first error code of a response, at any depth; 0: it has none.
func (a *api) firstError(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *fetchResponse:
		resp = r.FetchResponse
	case *shareFetchResponse:
		resp = r.ShareFetchResponse
	case bareToken:
		resp = r.SASLAuthenticateResponse
	}
	v := reflect.Indirect(reflect.ValueOf(resp))
	if !v.IsValid() || v.Type() != a.errors.of {
		return 0
	}
	return a.errors.first(v)
}

// errorFields locates the ErrorCode fields of a response type. It is computed once per API.
type errorFields struct {
	of    reflect.Type
	code  int // index of the ErrorCode field, or -1
	lists []errorList
}

// errorList is a field whose items have error codes.
type errorList struct {
	field int
	items *errorFields
}

func errorFieldsOf(t reflect.Type) *errorFields {
	e := &errorFields{of: t, code: -1}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			e.code = i
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if items := errorFieldsOf(f.Type.Elem()); items.code >= 0 || items.lists != nil {
				e.lists = append(e.lists, errorList{i, items})
			}
		}
	}
	return e
}

func (e *errorFields) first(v reflect.Value) int16 {
	if e.code >= 0 {
		if code := v.Field(e.code).Int(); code != 0 {
			return int16(code)
		}
	}
	for _, l := range e.lists {
		list := v.Field(l.field)
		for i := range list.Len() {
			if code := l.items.first(list.Index(i)); code != 0 {
				return code
			}
		}
	}
	return 0
}
