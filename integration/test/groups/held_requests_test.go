//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// heldSession is a session timeout long enough that real members do not expire on a slow machine.
const heldSession = 20 * time.Second

// heldCase is one real member beside a lazy one.
type heldCase struct {
	*consumers.Group
	kind string
	lazy *lazy
	real *consumers.Member
	stat *zk.Stat      // of the real member's registration
	left time.Duration // from the registration or first attempt to the lazy member's leave; 0: not yet
}

// leaveWhenDue makes the lazy member leave once the case's delay has passed. Until then it returns
// an error.
func (h *heldCase) leaveWhenDue(t *testing.T, conn *zk.Conn) (err error) {
	if h.left > 0 {
		return nil
	}
	if h.stat == nil {
		if h.stat, err = h.registered(conn); err != nil {
			return err
		}
	}
	since := time.Since(time.UnixMilli(h.stat.Ctime))
	pastLimit := since > 5*time.Second
	if strings.HasPrefix(h.Name, "JVM") { // held requests belong to a rebalance attempt
		since, pastLimit = min(since, h.sinceEvent(t, "attempt")), h.sinceEvent(t, "failed") > 0
	}
	switch {
	case h.kind == "released" && since < holdLimit/2, h.kind == "bound" && !pastLimit:
		return fmt.Errorf("%s %s: not due yet", h.Name, h.kind)
	case h.kind == "join":
		if err := h.checkJoin(t, conn); err != nil {
			return err
		}
	}
	begun := time.Now()
	h.lazy.leave()
	h.left = since + time.Since(begun)
	return nil
}

// sinceEvent returns how long ago the real member first reported an event, or 0 if it has not.
func (h *heldCase) sinceEvent(t *testing.T, event string) time.Duration {
	_, others := h.real.Received(t)
	for _, line := range others {
		var e struct {
			Event string
			At    int64
		}
		if json.Unmarshal([]byte(line), &e) == nil && e.Event == event {
			return time.Since(time.UnixMilli(e.At))
		}
	}
	return 0
}

// registered returns the real member's registration.
func (h *heldCase) registered(conn *zk.Conn) (*zk.Stat, error) {
	names, _, err := conn.Children("/consumers/" + h.ID + "/ids")
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name != h.lazy.id {
			_, stat, err := conn.Get("/consumers/" + h.ID + "/ids/" + name)
			return stat, err
		}
	}
	return nil, fmt.Errorf("%s %s: the real member has not registered", h.Name, h.kind)
}

// Each real ZooKeeper-based client joins a group whose other member is slow, in three cases:
//
//   - released: the other member releases its partitions while the claims are held. Nothing fails.
//   - bound: it releases them after holdLimit. Claims fail at first and then succeed.
//   - join: it claims nothing, so the real member's registration is held up to the limit.
//
// All clients must keep their sessions. The holds last only seconds, so the cases run one at a time,
// each with a client that has already started, and the test is not parallel.
func TestRealClientsSurviveHeldRequests(t *testing.T) {
	to := fixture.NewTarget(t)
	node, py := consumers.Script("kafka-node 2.6.1", testtool.Node, true, consumers.KafkaNodeMember), consumers.Script("pykafka 2.8.0", testtool.PyKafka, true, consumers.PykafkaMember)
	wv := consumers.GoClient("wvanbergen", "wvanbergen", true, nil)
	kafka := func(release string, jars testtool.Tool) consumers.Client { // its reads of offsets are OffsetFetch
		return consumers.HighLevel(release, jars, "offsets.storage=kafka", "dual.commit.enabled=false")
	}
	for kind, dialects := range map[string][]consumers.Client{
		"released": {kafka("0.8.2.2", testtool.Kafka082), kafka("0.9.0.1", testtool.Kafka090), kafka("1.1.1", testtool.Kafka111), node, py, wv},
		"bound":    {consumers.HighLevel("0.8.2.2", testtool.Kafka082), kafka("1.1.1", testtool.Kafka111), node, py, wv},
		"join":     {consumers.HighLevel("0.8.2.2", testtool.Kafka082), consumers.HighLevel("0.10.2.2", testtool.Kafka0102), node, py, wv},
	} {
		for _, d := range dialects {
			d.Idle, d.Session = true, heldSession
			h := &heldCase{kind: kind, Group: &consumers.Group{Client: d, ID: strings.ToLower(strings.ReplaceAll(d.Name+" "+kind, " ", "-"))}}
			t.Run(h.ID, func(t *testing.T) { h.play(t, to) })
		}
	}
}

func (h *heldCase) play(t *testing.T, to fixture.Target) {
	conn := fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...)
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	harness.CreateTopic(t, to.Brokers, h.ID, fixture.Partitions, to.Replicas, nil)
	fixture.Fill(t, to.Brokers, h.ID, 0, fixture.PerPartition)
	h.real = h.Start(t, to, h.ID, h.ID, "real")
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		if _, others := h.real.Received(t); len(others) == 0 {
			return fmt.Errorf("%s is not ready", h.real.Name)
		}
		return nil
	})
	h.lazy = registerLazy(t, to, h.Client, h.ID)
	if h.kind != "join" {
		h.lazy.claim(harness.Leaders(t, to.Brokers, h.ID))
	}
	h.real.Join(t)
	testtool.Eventually(t, fixture.StepTimeout, func() error { return h.leaveWhenDue(t, conn) })
	testtool.Eventually(t, fixture.StepTimeout, func() error { return h.CheckAssigned(conn, admin, 1) })
	testtool.Eventually(t, fixture.StepTimeout, func() error { return h.CheckReceived(t, 0, fixture.PerPartition, h.real) })
	h.verify(t, conn, to)
	if to.Cluster != nil {
		h.verifyHolds(t, to.Cluster.Nodes[0].Admin)
	}
}

// verifyHolds checks that the rebalance history reports the expected holds. JVM consumers read
// offsets before claiming, so their reads are held. For other clients it may be reads or claims.
func (h *heldCase) verifyHolds(t *testing.T, admin string) {
	t.Helper()
	gates := map[string]bool{"claim": true, "offset": true}
	switch {
	case h.kind == "join":
		gates = map[string]bool{"barrier": true}
	case h.kind == "released", h.Name == "wvanbergen": // the release may precede the request; its claims are not held
		return
	case strings.HasPrefix(h.Name, "JVM"):
		gates = map[string]bool{"offset": true}
	}
	h.awaitHolds(t, admin, gates, time.Millisecond) // the duration depends on when the request arrived
}

// awaitHolds waits until the rebalance history reports holds of at least this total at the gates.
func (h *heldCase) awaitHolds(t *testing.T, admin string, gates map[string]bool, least time.Duration) {
	t.Helper()
	var held int
	testtool.Eventually(t, fixture.StepTimeout, func() error { // holds are reported when the generation completes
		rebalances, err := rebalanceHistory(admin, h.ID)
		if err != nil {
			return err
		}
		held = 0
		for _, r := range rebalances {
			for _, hold := range r.Holds {
				var gate string
				var times, ms int
				if _, err := fmt.Sscanf(hold, "%s %dx, %d ms", &gate, &times, &ms); err != nil {
					return fmt.Errorf("%q: %w", hold, err)
				}
				if gates[gate] {
					held += ms
				}
			}
		}
		if int64(held) < least.Milliseconds() {
			return fmt.Errorf("%s %s: the history has holds of %d ms at %v: %+v", h.Name, h.kind, held, gates, rebalances)
		}
		return nil
	})
	t.Logf("%s %s: the history reports holds of %d ms in total", h.Name, h.kind, held)
}

// checkJoin compares the time of the real member's first claim with that of its join, both by the
// server's clock; an error says that it has not claimed yet.
func (h *heldCase) checkJoin(t *testing.T, conn *zk.Conn) error {
	t.Helper()
	names, _, err := conn.Children(h.lazy.owners)
	if err != nil || len(names) == 0 {
		return fmt.Errorf("%s %s: no claims yet, %v", h.Name, h.kind, err)
	}
	_, stat, err := conn.Get(h.lazy.owners + "/" + names[0])
	if err != nil {
		return err
	}
	held := time.Duration(stat.Ctime-h.stat.Ctime) * time.Millisecond
	expected := h.lazy.published.Add(10 * time.Second).Sub(time.UnixMilli(h.stat.Ctime)) // when the generation without claims times out
	t.Logf("%s %s: first claim %v after it registered, the previous generation timed out %v after", h.Name, h.kind, held, expected.Round(10*time.Millisecond))
	if held < holdLimit*9/10 {
		t.Errorf("%s %s: the join was held for %v at most, want %v", h.Name, h.kind, held, holdLimit)
	}
	return nil
}

// verify checks that the real member kept its session, never gave up, and reported failures only if
// a hold timed out. Whether the release came in time is the coordinator's record, not this test's
// guess; TestGatesAreCounted has both orders exactly.
func (h *heldCase) verify(t *testing.T, conn *zk.Conn, to fixture.Target) {
	t.Helper()
	var now *zk.Stat
	testtool.Eventually(t, fixture.StepTimeout, func() (err error) { now, err = h.registered(conn); return err })
	if now.EphemeralOwner != h.stat.EphemeralOwner {
		t.Errorf("%s %s: its session %x became %x", h.Name, h.kind, h.stat.EphemeralOwner, now.EphemeralOwner)
	}
	_, others := h.real.Received(t)
	for _, line := range others {
		refused := strings.Contains(line, `"failed"`) || strings.Contains(line, `"error"`) || strings.Contains(line, `claimed by other`)
		switch {
		case refused && h.kind == "released" && to.Cluster != nil:
			t.Logf("%s %s: only a hold that timed out excuses %s", h.Name, h.kind, line)
			h.awaitHolds(t, to.Cluster.Nodes[0].Admin, map[string]bool{"claim": true, "offset": true}, holdLimit*9/10)
		case refused && h.kind != "bound":
			t.Errorf("%s %s: %s", h.Name, h.kind, line)
		}
		if strings.Contains(line, `"gaveup"`) {
			t.Errorf("%s %s: %s", h.Name, h.kind, line)
		}
	}
	records, _ := h.real.Received(t)
	t.Logf("%s %s: the other left after %v; %d records, %v", h.Name, h.kind, h.left.Round(10*time.Millisecond), len(records), tail(others, 8))
}
