package clientports

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// kafka-node rebalances when it loses its ZooKeeper connection, and when a partition's leader moves.
// If a connection of either kind closes during such a rebalance, it loses its commit or hangs. Kafka's
// brokers restart without ZooKeeper, so a stopping node takes these steps one at a time.

const (
	drainPoll  = 50 * time.Millisecond
	drainQuiet = time.Second     // outlasts the pauses within a rebalance, and before a repeated one
	drainLimit = 4 * time.Second // per step
)

// Drain prepares the clients for a clean stop. It calls moveLeaders once, while the Kafka port still
// serves. Only if the cluster has kafka-node consumers does it close the ZooKeeper port first, and wait
// for their groups before and after each step.
func (sv *Servers) Drain(ctx context.Context, moveLeaders func()) {
	v := sv.Raft.View()
	groups := kafkaNodeGroups(v)
	if len(groups) == 0 || liveBrokers(v) < 2 || !sv.Life.Serving.Load() {
		moveLeaders()
		return
	}
	sv.Log.Info("stopping in steps, so that kafka-node consumers can rebalance in between", "groups", len(groups))
	lastChange := func() uint64 { return lastGroupChange(sv.Raft.View(), groups) }
	stepWhenQuiet(ctx, lastChange, sv.closeZooKeeper, moveLeaders)
}

func kafkaNodeGroups(v *state.View) (groups []string) {
	v.Groups(func(g *state.Group) bool {
		find := func(_ string, z *state.Znode) bool {
			if z.Dialect == state.DialectKafkaNode {
				groups = append(groups, g.Name)
			}
			return z.Dialect != state.DialectKafkaNode
		}
		v.Members(g.Name, find)
		v.SeparateMembers(g.Name, find)
		return true
	})
	return groups
}

func liveBrokers(v *state.View) (n int) {
	v.Brokers(func(b *state.Broker) bool {
		if b.Liveness == state.Live && !b.ControllerOnly {
			n++
		}
		return true
	})
	return n
}

// lastGroupChange returns a number that changes with each registration, claim or release in the groups.
// A claim is the znode with which a consumer owns a partition. The sides of a group are separate if its
// ZooKeeper-based and its Kafka-protocol consumers share neither partitions nor offsets.
func lastGroupChange(v *state.View, groups []string) (version uint64) {
	addChildChanges := func(_ string, dir *state.Znode) bool {
		version += uint64(dir.Stat.Cversion())
		return true
	}
	for _, name := range groups {
		if g, ok := v.Group(name); ok {
			version += g.Version
		}
		if v.SidesSeparate(name) { // its znodes do not change the group's version
			v.ZnodeChildren(state.GroupDir(name), addChildChanges)
			v.ZnodeChildren(state.GroupDir(name)+"/owners", addChildChanges)
		}
	}
	return version
}

// stepWhenQuiet runs the steps in order, and waits before and after each until lastChange stays the same.
func stepWhenQuiet(ctx context.Context, lastChange func() uint64, steps ...func()) {
	awaitQuiet(ctx, lastChange)
	for _, step := range steps {
		step()
		awaitQuiet(ctx, lastChange)
	}
}

func awaitQuiet(ctx context.Context, lastChange func() uint64) {
	ctx, cancel := context.WithTimeout(ctx, drainLimit)
	defer cancel()
	seen := lastChange()
	for quiet := time.Duration(0); quiet < drainQuiet && clock.Sleep(ctx, drainPoll); {
		quiet += drainPoll
		if latest := lastChange(); latest != seen {
			seen, quiet = latest, 0
		}
	}
}
