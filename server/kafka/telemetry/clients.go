package telemetry

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// Limits on stored telemetry, whose IDs, names and volume clients control.
const (
	// MaxBytes limits a push before decompression. It equals Kafka's default telemetry.max.bytes.
	MaxBytes = 1 << 20
	// maxUnpacked limits a push after decompression.
	maxUnpacked = 4 << 20
	maxClients  = 16384
	maxMetrics  = 300    // per client; more than the Java client has
	maxValues   = 10_000 // of all clients
	maxName     = 200    // bytes in a metric name or an exported client ID
)

// Compressions are the advertised codecs in order of preference. All record batch codecs are
// accepted.
var Compressions = []int8{int8(record.Zstd), int8(record.LZ4), int8(record.Gzip), int8(record.Snappy)}

// minRetention is the minimum time that a silent client is kept, so that a scrape every minute sees
// it.
const minRetention = time.Minute

// Clients tracks client instances and their latest metrics. It is not safe for concurrent use.
type Clients struct {
	all     map[key]*client
	conns   map[uint64]key // client instance by connection
	values  int            // total number of stored values
	dropped uint64
}

// key identifies a client. It includes the address because instance IDs are public in /metrics.
type key struct {
	instance InstanceID
	address  string
}

func (c *Client) key() key { return key{c.Instance, c.Address} }

// client is the state of one instance. Its timing and errors follow
// org.apache.kafka.server.ClientMetricsManager.
type client struct {
	id, address   string      // exported labels
	conn          uint64      // 0: its connection has ended
	subscription  int32       // Wanted.ID at its last request
	asked, pushed time.Time   // its last subscription request and push that were not too early
	terminating   bool        // from the last push
	refused       *kerr.Error // error of the last request
	until         time.Time   // when the entry expires
	stale         time.Time   // after this only delta sums are exported: it has moved to another broker
	values        map[string]point
}

// New returns an empty Clients.
func New() *Clients {
	return &Clients{all: map[key]*client{}, conns: map[uint64]key{}}
}

// Ask handles a GetTelemetrySubscriptions request received on conn.
func (c *Clients) Ask(now time.Time, who *Client, conn uint64, subs Subscriptions) (Wanted, *kerr.Error) {
	w := subs.Of(who)
	cl := c.client(now, who, conn, &w)
	// A client may ask once per interval, or at once after an error that tells it to fetch its subscription
	// again.
	if cl.idle(now) >= w.Interval {
		cl.asked = now
	} else if cl.refused != kerr.UnknownSubscriptionID && cl.refused != kerr.UnsupportedCompressionType {
		return w, kerr.ThrottlingQuotaExceeded
	}
	cl.refused = nil
	return w, nil
}

// Push validates a PushTelemetry request received on conn. On success the caller decodes it with a
// Reader and calls Keep.
func (c *Clients) Push(
	now time.Time,
	who *Client,
	conn uint64,
	subs Subscriptions,
	req *kmsg.PushTelemetryRequest,
) (Wanted, *kerr.Error) {
	w := subs.Of(who)
	cl := c.client(now, who, conn, &w)
	cl.refused = cl.refuses(now, &w, req)
	if conn == cl.conn { // instance IDs are public, so other connections must not terminate it
		cl.terminating = req.Terminating
	}
	return w, cl.refused
}

// idle returns the time since the last request that respected the push interval.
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
	inTime := cl.asked.After(cl.pushed) ||
		cl.idle(now) >= w.Interval // clients push for the first time after a random part of the interval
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

// Keep stores a decoded push, unless the client was evicted or its subscription has changed.
func (c *Clients) Keep(now time.Time, who *Client, w *Wanted, push *Pushed) {
	cl := c.all[who.key()]
	if cl == nil || cl.subscription != w.ID {
		return
	}
	pushed, dropped := push.metrics, push.dropped
	// A push replaces the stored values, except that delta sums accumulate. One that the push lacks is kept
	// while there is room.
	for name, old := range cl.values {
		p, again := pushed[name]
		if old.kind == increase && (again && p.kind == increase || !again && len(pushed) < maxMetrics) {
			pushed[name] = point{increase, old.value + p.value}
		}
	}
	c.empty(cl)
	if !c.hasCapacity(now, cl, len(pushed)) {
		dropped, pushed = dropped+len(pushed), nil
	}
	cl.stale = now.Add(max(minRetention, w.Interval*3/2))
	cl.values, c.values, c.dropped = pushed, c.values+len(pushed), c.dropped+uint64(dropped)
}

// client finds or creates a client's entry. Its protocol state is reset on reconnection or a
// subscription change.
func (c *Clients) client(now time.Time, who *Client, conn uint64, w *Wanted) *client {
	cl := c.all[who.key()]
	if cl == nil {
		c.evictIfFull(now)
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

// Closed records the end of a connection. The client's metrics stay for minRetention.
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

// hasCapacity reports whether cl may store more values. It may evict those of the address that has the
// most, so that no address can monopolize the limit.
func (c *Clients) hasCapacity(now time.Time, cl *client, more int) bool {
	if c.values+more > maxValues {
		c.forget(now)
	}
	short := c.values + more - maxValues
	if short <= 0 {
		return true
	}
	has := c.byAddress(func(cl *client) int { return len(cl.values) })
	most := largest(has)
	if has[most]-short < has[cl.address]+more { // the largest address would be left with less than this one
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

// evictIfFull frees an entry if maxClients is reached. From the address with the most clients it
// evicts the 1/64 closest to expiry, which amortizes the scan.
func (c *Clients) evictIfFull(now time.Time) {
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

// Value is one exported client metric.
type Value struct {
	Instance          InstanceID
	ClientID, Address string
	Metric            string
	Value             float64 // sums are cumulative
}

// Values returns the current metrics and the total number of dropped data points.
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
