package zkcompat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// latency accumulates the times from request arrival to reply.
type latency struct {
	requests          int64
	total, most, last time.Duration
	least             time.Duration
}

func (l *latency) add(took time.Duration) {
	if l.requests == 0 || took < l.least {
		l.least = took
	}
	l.requests++
	l.total += took
	l.most = max(l.most, took)
	l.last = took
}

func (l *latency) merge(o latency) {
	switch {
	case o.requests == 0:
		return
	case l.requests == 0:
		l.least = o.least
	}
	l.requests += o.requests
	l.total += o.total
	l.most = max(l.most, o.most)
	l.least = min(l.least, o.least)
}

func (l *latency) average() time.Duration { return l.total / time.Duration(max(l.requests, 1)) }

// averageMs formats the average latency with the four decimals that monitoring tools expect.
func (st Stats) averageMs() json.Number {
	return json.Number(fmt.Sprintf("%.4f", st.Average.Seconds()*1000))
}

// traffic holds one connection's statistics. Guarded by conn.mu.
type traffic struct {
	received, sent int64
	op             jute.Op // last completed operation; 0: none yet
	xid            int32
	zxid           int64 // of the last reply
	answered       time.Time
	took           latency // since `crst`
	share          latency // contribution to the server's latency since `srst`
}

// done records a completed request.
func (t *traffic) done(r *request, took time.Duration, now time.Time) {
	t.op, t.xid, t.answered = r.Op, r.Xid, now
	t.took.add(took)
	t.share.add(took)
}

// lastOps are the short names of operations in `cons` (FinalRequestProcessor).
var lastOps = map[jute.Op]string{
	0:                   "SESS",
	jute.OpCreate:       "CREA",
	jute.OpCreate2:      "CREA",
	jute.OpContainer:    "CREA",
	jute.OpCreateTTL:    "CREA",
	jute.OpDelete:       "DELE",
	jute.OpDropUnowned:  "DELE",
	jute.OpExists:       "EXIS",
	jute.OpGetData:      "GETD",
	jute.OpSetData:      "SETD",
	jute.OpGetACL:       "GETA",
	jute.OpSetACL:       "SETA",
	jute.OpGetChildren:  "GETC",
	jute.OpGetChildren2: "GETC",
	jute.OpSync:         "SYNC",
	jute.OpPing:         "PING",
	jute.OpMulti:        "MULT",
	jute.OpMultiRead:    "MLTR",
	jute.OpCheckWatches: "CHKW",
	jute.OpDropWatches:  "REMW",
	jute.OpSetWatches:   "SETW",
	jute.OpSetWatches2:  "STW2",
	jute.OpAddWatch:     "ADDW",
	jute.OpEphemerals:   "GETE",
	jute.OpDescendants:  "GETACN",
	jute.OpWhoAmI:       "HOMI",
	jute.OpClose:        "CLOS",
}

// describe writes a connection as ServerCnxn.dumpConnectionInfo does.
func (c *conn) describe(b *bytes.Buffer, brief bool) {
	fmt.Fprintf(b, " /%s[1](", c.nc.RemoteAddr())
	for i, f := range c.metrics(brief) {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(b, "%s=%v", f.short, f.value)
	}
	b.WriteString(")\n")
}

// metrics returns the connection's statistics. brief omits the session details.
func (c *conn) metrics(brief bool) []metric {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.traffic
	out := []metric{
		{"queued", "outstanding_requests", len(c.queue.requests)},
		{"recved", "packets_received", t.received},
		{"sent", "packets_sent", t.sent},
	}
	if brief || c.caller.Session == 0 {
		return out
	}
	op, ok := lastOps[t.op]
	if !ok {
		op = "NA"
	}
	out = append(out,
		metric{"sid", "session_id", hex(c.caller.Session)},
		metric{"lop", "last_operation", op},
		metric{"est", "established", c.since.UnixMilli()},
		metric{"to", "session_timeout", c.timeout.Milliseconds()})
	if t.op != 0 {
		out = append(out, metric{"lcxid", "last_cxid", hex(t.xid)})
	}
	return append(out, metric{"lzxid", "last_zxid", hex(t.zxid)}, metric{"lresp", "last_response_time", t.answered.UnixMilli()},
		metric{"llat", "last_latency", t.took.last.Milliseconds()}, metric{"minlat", "min_latency", t.took.least.Milliseconds()},
		metric{"avglat", "avg_latency", t.took.average().Milliseconds()}, metric{"maxlat", "max_latency", t.took.most.Milliseconds()})
}

// eachConn calls f for every connection.
func (s *Server) eachConn(f func(*conn)) {
	s.conns.Lock()
	defer s.conns.Unlock()
	for c := range s.conns.all {
		f(c)
	}
}

// latency aggregates all requests since the last `srst`.
func (s *Server) latency() latency {
	s.conns.Lock()
	defer s.conns.Unlock()
	all := s.conns.took
	for c := range s.conns.all {
		c.mu.Lock()
		all.merge(c.traffic.share)
		c.mu.Unlock()
	}
	return all
}

// resetServer implements `srst`. The counters in /metrics stay monotonic.
func (s *Server) resetServer() {
	s.conns.Lock()
	defer s.conns.Unlock()
	s.conns.took = latency{}
	for c := range s.conns.all {
		c.mu.Lock()
		c.traffic.share = latency{}
		c.mu.Unlock()
	}
	s.stats.receivedBefore.Store(s.stats.received.Load())
	s.stats.sentBefore.Store(s.stats.sent.Load())
}

// resetConns implements `crst`.
func (s *Server) resetConns() {
	s.eachConn(func(c *conn) {
		c.mu.Lock()
		c.traffic = traffic{share: c.traffic.share}
		c.mu.Unlock()
	})
}
