package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// groups is the workload that runs one consumer group per supported protocol. They read the output
// of the records and transactions workloads.
type groups struct {
	*load
	records      *records
	transactions *transactions
	all          []*group
}

// members is the number of consumers per group.
const members = 2

// zkGroupSuffix ends the name of the ZooKeeper-based group.
const zkGroupSuffix = "zookeeper"

// rollingGroupSuffix ends the name of a second such group, whose members have generated IDs, so that
// barnabas assigns their partitions. One of them is replaced after each rollingLifetime.
const (
	rollingGroupSuffix = "rolling"
	rollingLifetime    = 5 * time.Second
)

// group is a group of consumers. Together they receive every record at least once. received covers the
// records topic. succeeded reports progress, and owners collects the intervals in which Kafka-protocol
// members owned partitions, for verifyOwners.
type group struct {
	name       string
	received   *check.Received
	committed  *check.Received // records of the transactions topic; nil if not subscribed
	succeeded  func()
	owners     *owners
	rebalances *rebalances
	positions  // of the received records
}

func (g *group) receive(rec check.Record) {
	g.received.Add(rec)
	g.pass(rec.Partition, rec.Offset)
}

func (gs *groups) add(protocol string) *group {
	name := gs.name + "-" + protocol
	g := &group{name: name, received: check.NewReceived(name), owners: newOwners(), rebalances: newRebalances()}
	g.succeeded = gs.progress.expect("the consumers of group " + g.name)
	gs.all = append(gs.all, g)
	return g
}

func (gs *groups) start(context.Context) error {
	if err := gs.startGroup("classic", kgo.Balancers(kgo.CooperativeStickyBalancer())); err != nil {
		return err
	}
	if gs.serves(consumerGroupHeartbeat) {
		if err := gs.startGroup("consumer", kgo.ServerSideBalancer()); err != nil {
			return err
		}
	}
	if gs.o.ZooKeeper == "" {
		return nil
	}
	g, rolling := gs.add(zkGroupSuffix), gs.add(rollingGroupSuffix)
	const forever = time.Duration(math.MaxInt64)
	for i, lifetime := range [members]time.Duration{forever, rollingLifetime} {
		if err := errors.Join(gs.startZKMember(g, fmt.Sprint(i+1), forever), gs.startZKMember(rolling, "", lifetime)); err != nil {
			return err
		}
	}
	return nil
}

func (gs *groups) startGroup(protocol string, balancer kgo.Opt) error {
	g := gs.add(protocol)
	g.committed = check.NewReceived(g.name)
	for i := range members {
		if err := gs.startMember(g, fmt.Sprint(g.name, "-", i+1), balancer); err != nil {
			return err
		}
	}
	return nil
}

// startMember starts a read_committed consumer that commits offsets after recording what it read.
func (gs *groups) startMember(g *group, name string, opts ...kgo.Opt) error {
	order := check.NewReadOrder(name)
	forget := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) { order.Forget(lost) }
	own := func(_ context.Context, c *kgo.Client, given map[string][]int32) {
		_, generation := c.GroupMetadata()
		g.rebalances.reached(generation)
		g.owners.assigned(name, c, given)
	}
	client, err := gs.newClient(append(
		opts,
		kgo.ClientID(name),
		kgo.ConsumerGroup(g.name),
		kgo.ConsumeTopics(gs.recordsTopic, gs.transactionsTopic),
		kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(10*time.Second),
		kgo.HeartbeatInterval(time.Second),
		kgo.MetadataMaxAge(5*time.Second), // franz-go keeps a frozen coordinator until the metadata is without it
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(own),
		kgo.OnPartitionsRevoked(forget),
		kgo.OnPartitionsLost(forget),
	)...)
	if err != nil {
		return err
	}
	gs.readers.wg.Go(func() {
		defer client.CloseAllowingRebalance()
		for gs.readers.ctx.Err() == nil {
			polled, cancel := context.WithTimeout(gs.readers.ctx, gs.paced(40))
			fetches := client.PollFetches(polled)
			fetches.EachError(func(_ string, _ int32, err error) {
				if polled.Err() == nil {
					gs.o.Log.Info("a consumer failed", "member", name, "error", err)
				}
			})
			cancel()
			fetches.EachRecord(func(rec *kgo.Record) { gs.receive(g, name, order, rec) })
			if fetches.NumRecords() > 0 {
				ctx, cancel := context.WithTimeout(gs.readers.ctx, 5*time.Second)
				if err := g.owners.commit(ctx, name, client); err == nil {
					g.succeeded() // only commits count, since reads continue without a coordinator
				} else if gs.readers.ctx.Err() == nil {
					gs.o.Log.Info("a commit failed", "member", name, "error", err)
				}
				cancel()
			}
			client.AllowRebalance()
			clock.Sleep(gs.readers.ctx, gs.paced(4))
		}
	})
	return nil
}

func (gs *groups) receive(g *group, name string, order *check.ReadOrder, rec *kgo.Record) {
	gs.ledger.got(1)
	if rec.Topic != gs.recordsTopic {
		w := written(name, rec)
		g.committed.Add(w.Record)
		gs.ledger.trace("read", w.Record)
		gs.transactions.verifyRead(w)
		return
	}
	seen := recordOf(name, rec)
	g.receive(seen)
	gs.ledger.trace("read", seen)
	if f, ok := order.Read(seen); !ok {
		gs.ledger.fault(f)
	}
}

// startZKMember starts a ZooKeeper-based consumer like those of Kafka 0.8 to 1.1, and replaces it after
// each lifetime. Without an id it generates one, and its rebalances are not counted.
func (gs *groups) startZKMember(g *group, id string, lifetime time.Duration) error {
	assigned := func(claims []zkconsumer.Claim) {
		if claims != nil && id != "" { // nil means revocation
			g.rebalances.reachedNext(id)
		}
	}
	member := func() (*zkconsumer.Consumer, error) {
		return zkconsumer.New(zkconsumer.Config{
			ZooKeeper:          gs.o.ZooKeeper,
			Group:              g.name,
			Topics:             map[string]int{gs.recordsTopic: 1},
			ID:                 id,
			FromStart:          true,
			Dial:               gs.dialTimeout,
			Security:           []kgo.Opt{kgo.Dialer(gs.o.Dial)},
			FetchWait:          min(gs.paced(20), time.Second),
			AutoCommitInterval: max(gs.paced(10), time.Second),
			Log:                gs.o.Log,
			Assigned:           assigned,
			Handle: func(_ context.Context, _ int, rec *kgo.Record) error {
				gs.ledger.got(1)
				g.succeeded()
				g.receive(recordOf(g.name+"-"+id, rec))
				gs.ledger.trace("read", recordOf(g.name+"-"+id, rec))
				return nil
			},
		})
	}
	// This member is never run. It only lets an invalid configuration fail the start.
	if _, err := member(); err != nil {
		return err
	}
	gs.readers.wg.Go(func() {
		for gs.readers.ctx.Err() == nil {
			m, err := member()
			if err == nil {
				ctx, cancel := context.WithTimeout(gs.readers.ctx, lifetime)
				err = m.Run(ctx)
				cancel()
			}
			if err != nil && gs.readers.ctx.Err() == nil {
				gs.o.Log.Info("a ZooKeeper-based consumer stopped; restarting it", "member", id, "error", err)
				clock.Sleep(gs.readers.ctx, time.Second)
			}
		}
	})
	return nil
}

// slowest is how many records the group with the fewest has received.
func (gs *groups) slowest() int {
	n := math.MaxInt
	for _, g := range gs.all {
		n = min(n, g.received.Count())
	}
	return n
}

func (gs *groups) mostRebalances() (n int) {
	for _, g := range gs.all {
		n = max(n, g.rebalances.count())
	}
	return n
}

// awaitProgress waits until each group advances in every partition where it lags, and returns a
// fault for each stall. It skips partitions with no end offset, which may have lost one replica to
// a reassignment and another to an injected failure.
func (gs *groups) awaitProgress(ctx context.Context) (faults []check.Fault) {
	asked, cancel := context.WithTimeout(ctx, 5*time.Second)
	ends, _ := gs.admin.ListEndOffsets(asked, gs.recordsTopic) // some brokers may have answered
	cancel()
	type reader struct {
		*group
		partition int32
		at, end   int64
	}
	var behind []reader
	for _, g := range gs.all {
		for _, p := range slices.Sorted(maps.Keys(ends[gs.recordsTopic])) {
			if end, at := ends[gs.recordsTopic][p], g.reached(p); end.Err == nil && at < end.Offset {
				behind = append(behind, reader{g, p, at, end.Offset})
			}
		}
	}
	ctx, cancel = context.WithTimeout(ctx, gs.o.Patience)
	defer cancel()
	for len(behind) > 0 && clock.Sleep(ctx, 20*time.Millisecond) {
		behind = slices.DeleteFunc(behind, func(b reader) bool { return b.reached(b.partition) > b.at })
	}
	for _, b := range behind {
		faults = append(faults, check.Fault{
			Rule: "no reader",
			What: fmt.Sprintf("group %s stalled at offset %d of %s-%d for %v, and the end was %d",
				b.name, b.at, gs.recordsTopic, b.partition, gs.o.Patience, b.end),
		})
	}
	return faults
}

// awaitFinal waits until every group has caught up with the final read, or nothing arrives for
// Options.Patience.
func (gs *groups) awaitFinal(ctx context.Context) {
	last, since := -1, time.Now()
	for time.Since(since) < gs.o.Patience {
		got, whole := 0, true
		for _, g := range gs.all {
			n := g.received.Count()
			got += n
			whole = whole && n >= len(gs.records.final)
			if g.committed != nil {
				n = g.committed.Count()
				got += n
				whole = whole && n >= len(gs.transactions.final)
			}
		}
		if whole {
			return
		}
		if got != last {
			last, since = got, time.Now()
		}
		if !clock.Sleep(ctx, 50*time.Millisecond) {
			return
		}
	}
}

// verify (C3) checks that each group received exactly the records of the final read.
func (gs *groups) verify(_ context.Context, v *Verdict) error {
	committed := gs.transactions.finalRecords()
	for _, g := range gs.all {
		missing := g.received.Missing(gs.records.final)
		v.Redelivered += g.received.Again
		if len(missing) == 0 {
			v.Groups++
		}
		v.Faults = append(v.Faults, missing...)
		if g.committed != nil {
			v.Faults = append(v.Faults, g.committed.Missing(committed)...)
		}
	}
	gs.verifyOwners(v)
	return nil
}

// verifyOwners (C8) checks that no two members owned a partition at the same time.
func (gs *groups) verifyOwners(v *Verdict) {
	for _, g := range gs.all {
		v.Faults = append(v.Faults, g.owners.verify()...)
	}
}

func (gs *groups) left() (left leftovers) {
	for _, g := range gs.all {
		left.groups = append(left.groups, g.name)
	}
	if gs.o.ZooKeeper != "" { // Kafka's DeleteGroups leaves these offsets, which a rerun would resume from
		left.znodes = []string{
			gs.inChroot("consumers/" + gs.name + "-" + zkGroupSuffix),
			gs.inChroot("consumers/" + gs.name + "-" + rollingGroupSuffix),
		}
	}
	return left
}
