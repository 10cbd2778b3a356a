package telemetry

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// What clients make a broker keep is bounded: they choose their ids, names and numbers.
const (
	// MaxBytes is how large a push may be, as sent. Kafka's telemetry.max.bytes has the same default.
	MaxBytes = 1 << 20
	// maxUnpacked is how large it may be unpacked.
	maxUnpacked = 4 << 20
	maxClients  = 16384
	maxMetrics  = 300    // of one client: more than Java's has
	maxValues   = 10_000 // of all clients
	maxName     = 200    // bytes of a metric's name, and of a client id that is shown
)

// Compressions are what clients are told to use, the best first. Each is taken that batches have.
var Compressions = []int8{int8(record.Zstd), int8(record.LZ4), int8(record.Gzip), int8(record.Snappy)}

// least is how long a client is known after it was heard of. A scrape may come once a minute.
const minRetention = time.Minute

// Clients are those that have asked this broker what to push. One goroutine at a time may use it.
type Clients struct {
	all     map[key]*client
	conns   map[uint64]key // by connection: the client that came with it
	values  int            // of all clients
	dropped uint64
}

// key tells clients apart. The instance id alone would not: anybody may read it in /metrics.
type key struct {
	instance InstanceID
	address  string
}

func (c *Client) key() key { return key{c.Instance, c.Address} }

// client is one of them. The rules of its times and errors are those of org.apache.kafka.server.ClientMetricsManager.
type client struct {
	id, address   string // as they are shown
	conn          uint64 // 0: its connection has ended
	subscription  int32
	asked, pushed time.Time
	terminating   bool        // it said so in its last push
	refused       *kerr.Error // why its last request was; nil: it was not
	until         time.Time   // it is forgotten then
	stale         time.Time   // from then on only what was counted here is shown: the rest it tells another broker by now
	values        map[string]point
}

// New returns Clients without any.
func New() *Clients {
	return &Clients{all: map[key]*client{}, conns: map[uint64]key{}}
}

// Ask is GetTelemetrySubscriptions of a client that came by a connection.
func (c *Clients) Ask(now time.Time, who *Client, conn uint64, subs Subscriptions) (Wanted, *kerr.Error) {
	w := subs.Of(who)
	cl := c.client(now, who, conn, &w)
	if cl.idle(now) >= w.Interval {
		cl.asked = now
	} else if cl.refused != kerr.UnknownSubscriptionID && cl.refused != kerr.UnsupportedCompressionType {
		return w, kerr.ThrottlingQuotaExceeded
	}
	cl.refused = nil
	return w, nil
}

// Push is PushTelemetry of a client that came by a connection. Of what is not refused, a Reader reads what is wanted.
func (c *Clients) Push(now time.Time, who *Client, conn uint64, subs Subscriptions, req *kmsg.PushTelemetryRequest) (Wanted, *kerr.Error) {
	w := subs.Of(who)
	cl := c.client(now, who, conn, &w)
	cl.refused = cl.refuses(now, &w, req)
	if conn == cl.conn { // anybody may read its id in /metrics
		cl.terminating = req.Terminating
	}
	return w, cl.refused
}

// idle is how long nothing was heard of a client that was not refused.
func (cl *client) idle(now time.Time) time.Duration {
	if cl.asked.After(cl.pushed) {
		return now.Sub(cl.asked)
	}
	return now.Sub(cl.pushed)
}

func (cl *client) refuses(now time.Time, w *Wanted, req *kmsg.PushTelemetryRequest) *kerr.Error {
	if cl.terminating {
		return kerr.InvalidRequest
	}
	inTime := cl.asked.After(cl.pushed) || cl.idle(now) >= w.Interval // clients push for the first time after a random part of the interval
	if inTime {
		cl.pushed = now
	}
	switch {
	case !inTime && !req.Terminating:
		return kerr.ThrottlingQuotaExceeded
	case req.SubscriptionID != w.ID:
		return kerr.UnknownSubscriptionID
	case req.CompressionType < int8(record.None) || req.CompressionType > int8(record.Zstd):
		return kerr.UnsupportedCompressionType
	case len(req.Metrics) > MaxBytes:
		return kerr.TelemetryTooLarge
	}
	return nil
}

// Keep takes what was read of a client's push, unless the client is forgotten or is to push something else by now.
func (c *Clients) Keep(now time.Time, who *Client, w *Wanted, push *Pushed) {
	cl := c.all[who.key()]
	if cl == nil || cl.subscription != w.ID {
		return
	}
	pushed, dropped := push.metrics, push.dropped
	for name, old := range cl.values {
		p, again := pushed[name]
		if old.kind == increase && (again && p.kind == increase || !again && len(pushed) < maxMetrics) {
			pushed[name] = point{increase, old.value + p.value}
		}
	}
	c.empty(cl)
	if !c.hasRoom(now, cl, len(pushed)) {
		dropped, pushed = dropped+len(pushed), nil
	}
	cl.stale = now.Add(max(minRetention, w.Interval*3/2))
	cl.values, c.values, c.dropped = pushed, c.values+len(pushed), c.dropped+uint64(dropped)
}

// client returns what is known of a client. One that is new, comes back, or is to push something else begins anew.
func (c *Clients) client(now time.Time, who *Client, conn uint64, w *Wanted) *client {
	cl := c.all[who.key()]
	if cl == nil {
		c.makeRoom(now)
		cl = &client{}
		c.all[who.key()] = cl
	}
	if cl.subscription != w.ID {
		c.empty(cl)
	}
	if cl.conn == 0 || cl.subscription != w.ID {
		id := strings.ToValidUTF8(who.ID[:min(len(who.ID), maxName)], "?")
		*cl = client{id: strings.Clone(id), address: who.Address, conn: conn, subscription: w.ID, values: cl.values}
		c.conns[conn] = who.key()
	}
	cl.until = now.Add(max(minRetention, 3*w.Interval))
	return cl
}

// Closed says that a connection has ended. What its client pushed is shown a little longer.
func (c *Clients) Closed(now time.Time, conn uint64) {
	cl := c.all[c.conns[conn]]
	delete(c.conns, conn)
	if cl != nil && cl.conn == conn {
		cl.conn, cl.until = 0, now.Add(minRetention)
	}
}

func (c *Clients) forget(now time.Time) {
	for id, cl := range c.all {
		if !now.Before(cl.until) {
			c.drop(id)
		}
	}
}

func (c *Clients) drop(id key) {
	c.empty(c.all[id])
	delete(c.all, id)
}

// empty forgets what a client pushed.
func (c *Clients) empty(cl *client) {
	c.values -= len(cl.values)
	cl.values = nil
}

// hasRoom finds room for more values of a client, which may be taken from the address that has most. So nobody fills the room for all.
func (c *Clients) hasRoom(now time.Time, cl *client, more int) bool {
	if c.values+more > maxValues {
		c.forget(now)
	}
	short := c.values + more - maxValues
	if short <= 0 {
		return true
	}
	has := c.byAddress(func(cl *client) int { return len(cl.values) })
	most := largest(has)
	if has[most]-short < has[cl.address]+more {
		return false
	}
	for _, other := range c.all {
		if other.address == most && c.values+more > maxValues {
			c.empty(other)
		}
	}
	return true
}

// byAddress adds up what the clients of each address have.
func (c *Clients) byAddress(has func(*client) int) map[string]int {
	sums := map[string]int{}
	for _, cl := range c.all {
		sums[cl.address] += has(cl)
	}
	return sums
}

func largest(sums map[string]int) (address string) {
	for a, sum := range sums {
		if sum > sums[address] {
			address = a
		}
	}
	return address
}

// makeRoom lets one more client in. Without room some go of the address that has most: those that would be forgotten first.
// It is one in 64 of them, so that not each request has all clients looked at.
func (c *Clients) makeRoom(now time.Time) {
	if len(c.all) < maxClients {
		return
	}
	c.forget(now)
	if len(c.all) < maxClients {
		return
	}
	most := largest(c.byAddress(func(*client) int { return 1 }))
	type known struct {
		id    key
		until time.Time
	}
	var its []known
	for id, cl := range c.all {
		if cl.address == most {
			its = append(its, known{id, cl.until})
		}
	}
	slices.SortFunc(its, func(a, b known) int { return a.until.Compare(b.until) })
	for _, k := range its[:max(1, len(its)/64)] {
		c.drop(k.id)
	}
}

// Value is a metric of a client as it is shown.
type Value struct {
	Instance          InstanceID
	ClientID, Address string
	Metric            string
	Value             float64 // of what is counted: since the client came
}

// Values returns the metrics that clients pushed last, and how many numbers were not kept since the beginning.
func (c *Clients) Values(now time.Time) (all []Value, dropped uint64) {
	c.forget(now)
	for id, cl := range c.all {
		for name, p := range cl.values {
			if p.kind != increase && !now.Before(cl.stale) {
				continue
			}
			all = append(all, Value{id.instance, cl.id, cl.address, name, p.value})
		}
	}
	return all, c.dropped
}
