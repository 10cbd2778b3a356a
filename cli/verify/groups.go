package verify

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
)

// members are how many consumers a group has.
const members = 2

// oldGroup ends the name of the group by ZooKeeper.
const oldGroup = "zookeeper"

// group is a group of consumers. Together they receive every record at least once.
type group struct {
	name      string
	received  *check.Received
	committed *check.Received // of the transactions; nil: it does not read them
	succeeded func()
	owners    *owners

	mu   sync.Mutex
	next map[int32]int64 // by partition of the records: the offset behind all that it has received
}

func (g *group) receive(rec check.Record) {
	g.received.Add(rec)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next[rec.Partition] = max(g.next[rec.Partition], rec.Offset+1)
}

func (g *group) reached(partition int32) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.next[partition]
}

func (r *Run) newGroup(kind string) *group {
	g := &group{name: r.name + "-" + kind, received: check.NewReceived(r.name + "-" + kind), owners: newOwners(), next: map[int32]int64{}}
	g.succeeded = r.progress.expect("the consumers of group " + g.name)
	r.groups = append(r.groups, g)
	return g
}

// startGroups starts groups by each protocol that the cluster has.
func (r *Run) startGroups() error {
	kinds := []struct {
		name string
		opts []kgo.Opt
	}{{"classic", []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer())}}}
	if r.serves(consumerGroupHeartbeat) {
		kinds = append(kinds, struct {
			name string
			opts []kgo.Opt
		}{"consumer", []kgo.Opt{kgo.ServerSideBalancer()}})
	}
	for _, kind := range kinds {
		g := r.newGroup(kind.name)
		g.committed = check.NewReceived(g.name)
		for i := range members {
			if err := r.startMember(g, fmt.Sprint(g.name, "-", i+1), kind.opts...); err != nil {
				return err
			}
		}
	}
	if r.o.ZooKeeper == "" {
		return nil
	}
	g := r.newGroup(oldGroup)
	for i := range members {
		if err := r.startOldMember(g, fmt.Sprint(i+1)); err != nil {
			return err
		}
	}
	return nil
}

// Keys of requests that not every cluster serves.
const (
	alterPartitionReassignments = 45
	consumerGroupHeartbeat      = 68
)

func (r *Run) serves(key int16) bool {
	ctx, cancel := context.WithTimeout(r.readers.ctx, 10*time.Second)
	defer cancel()
	versions, err := r.admin.ApiVersions(ctx)
	if err != nil {
		return false
	}
	for _, v := range versions {
		if _, ok := v.KeyMaxVersion(key); v.Err != nil || !ok {
			return false
		}
	}
	return true
}

// startMember starts a consumer that commits what it has noted. It reads committed records only.
func (r *Run) startMember(g *group, name string, opts ...kgo.Opt) error {
	order := check.NewReadOrder(name)
	forget := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) { order.Forget(lost) }
	own := func(_ context.Context, c *kgo.Client, given map[string][]int32) { g.owners.assigned(name, c, given) }
	client, err := r.newClient(append(opts, kgo.ClientID(name), kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(r.records, r.batches), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(time.Second),
		kgo.MetadataMaxAge(5*time.Second), // franz-go keeps a frozen coordinator until the metadata is without it
		kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsAssigned(own), kgo.OnPartitionsRevoked(forget), kgo.OnPartitionsLost(forget))...)
	if err != nil {
		return err
	}
	r.readers.wg.Go(func() {
		defer client.CloseAllowingRebalance()
		for r.readers.ctx.Err() == nil {
			polled, cancel := context.WithTimeout(r.readers.ctx, 200*time.Millisecond)
			fetches := client.PollFetches(polled)
			fetches.EachError(func(_ string, _ int32, err error) {
				if polled.Err() == nil {
					r.o.Log.Info("a consumer failed", "member", name, "err", err)
				}
			})
			cancel()
			fetches.EachRecord(func(rec *kgo.Record) { r.receive(g, name, order, rec) })
			if fetches.NumRecords() > 0 {
				ctx, cancel := context.WithTimeout(r.readers.ctx, 5*time.Second)
				if err := g.owners.commit(ctx, name, client); err == nil {
					g.succeeded() // not when it reads: a member reads on without a coordinator
				} else if r.readers.ctx.Err() == nil {
					r.o.Log.Info("a commit failed", "member", name, "err", err)
				}
				cancel()
			}
			client.AllowRebalance()
			pause(r.readers.ctx, r.paced(4))
		}
	})
	return nil
}

func (r *Run) receive(g *group, name string, order *check.ReadOrder, rec *kgo.Record) {
	r.ledger.got(1)
	if rec.Topic != r.records {
		w := written(name, rec)
		g.committed.Add(w.Record)
		for _, f := range r.outcomes.judge(w) {
			r.ledger.fault(f)
		}
		return
	}
	seen := recordOf(name, rec)
	g.receive(seen)
	if f, ok := order.Read(seen); !ok {
		r.ledger.fault(f)
	}
}

// startOldMember starts a consumer by ZooKeeper's paths, as those of Kafka 0.8 to 1.1 are.
func (r *Run) startOldMember(g *group, id string) error {
	member := func() (*zkconsumer.Consumer, error) {
		return zkconsumer.New(zkconsumer.Config{ZooKeeper: r.o.ZooKeeper, Group: g.name, Topics: map[string]int{r.records: 1}, ID: id, FromStart: true,
			AutoCommitInterval: time.Second, Log: r.o.Log, Handle: func(_ context.Context, _ int, rec *kgo.Record) error {
				r.ledger.got(1)
				g.succeeded()
				g.receive(recordOf(g.name+"-"+id, rec))
				return nil
			}})
	}
	if _, err := member(); err != nil {
		return err
	}
	r.readers.wg.Go(func() {
		for r.readers.ctx.Err() == nil {
			m, err := member()
			if err == nil {
				err = m.Run(r.readers.ctx)
			}
			if err != nil && r.readers.ctx.Err() == nil {
				r.o.Log.Info("a consumer by ZooKeeper ended, and starts again", "member", id, "err", err)
				pause(r.readers.ctx, time.Second)
			}
		}
	})
	return nil
}
