package consumers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// ZnodeOwners returns the data of each partition's owner znode.
func ZnodeOwners(conn *zk.Conn, group, topic string) (map[int32]string, error) {
	dir := path.Join("/consumers", group, "owners", topic)
	names, _, err := conn.Children(dir)
	if errors.Is(err, zk.ErrNoNode) { // pykafka on Python 3 formats the topic as a bytes literal
		dir = path.Join("/consumers", group, "owners", "b'"+topic+"'")
		names, _, err = conn.Children(dir)
	}
	if err != nil {
		return nil, err
	}
	owners := map[int32]string{}
	for _, name := range names {
		p, err := strconv.ParseInt(name[strings.LastIndexByte(name, '-')+1:], 10, 32) // pykafka writes leader-partition
		if err != nil {
			return nil, err
		}
		data, _, err := conn.Get(path.Join(dir, name))
		if err != nil {
			return nil, err
		}
		if was, twice := owners[int32(p)]; twice {
			return nil, fmt.Errorf("partition %d is owned by %s and by %s", p, was, data)
		}
		owners[int32(p)] = string(data)
	}
	return owners, nil
}

// AssignedOwners returns each partition's owner according to the coordinator. consumer selects
// ConsumerGroupDescribe over DescribeGroups.
func AssignedOwners(admin *kadm.Client, group, topic string, consumer bool) (map[int32]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	owners := map[int32]string{}
	take := func(id string, ps []int32) error {
		for _, p := range ps {
			if was, twice := owners[p]; twice {
				return fmt.Errorf("partition %d is held by %s and by %s", p, was, id)
			}
			owners[p] = id
		}
		return nil
	}
	if consumer {
		described, err := admin.DescribeConsumerGroups(ctx, group)
		if err != nil {
			return nil, err
		}
		for _, m := range described[group].Members {
			if err := take(m.MemberID, slices.Collect(maps.Keys(m.Assignment[topic]))); err != nil {
				return nil, err
			}
		}
		return owners, described[group].Err
	}
	described, err := admin.DescribeGroups(ctx, group)
	if err != nil {
		return nil, err
	}
	g := described[group]
	if g.State != "Stable" {
		return nil, fmt.Errorf("%s is %s, %v", group, g.State, g.Err)
	}
	for _, m := range g.Members {
		if a, ok := m.Assigned.AsConsumer(); ok {
			for _, at := range a.Topics {
				if at.Topic != topic {
					continue
				}
				if err := take(m.MemberID, at.Partitions); err != nil {
					return nil, err
				}
			}
		}
	}
	return owners, nil
}

// Group is a consumer group of one Client. ID names both the group and its topic.
type Group struct {
	Client
	ID      string
	Members []*Member
}

// NewGroup makes the topic, with the first records.
func NewGroup(t *testing.T, to fixture.Target, d Client) *Group {
	t.Helper()
	g := &Group{Client: d, ID: strings.ToLower(strings.ReplaceAll(d.Name, " ", "-"))}
	harness.CreateTopic(t, to.Brokers, g.ID, fixture.Partitions, to.Replicas, nil)
	fixture.Fill(t, to.Brokers, g.ID, 0, fixture.PerPartition)
	return g
}

// CheckAssigned checks that every partition has one owner, and that there are that many distinct
// owners.
func (g *Group) CheckAssigned(conn *zk.Conn, admin *kadm.Client, owners int) error {
	var held map[int32]string
	var err error
	if g.UsesZooKeeper {
		held, err = ZnodeOwners(conn, g.ID, g.ID)
	} else {
		held, err = AssignedOwners(admin, g.ID, g.ID, strings.HasSuffix(g.Name, " consumer"))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", g.Name, err)
	}
	var names []string
	for _, n := range held {
		if !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	if len(held) != fixture.Partitions || len(names) != owners {
		return fmt.Errorf("%s: %d partitions of %d are held, by %d members, want %d", g.Name, len(held), fixture.Partitions, len(names), owners)
	}
	return nil
}

// CheckReceived checks that the members together received offsets [from, to) of every partition.
func (g *Group) CheckReceived(t *testing.T, from, to int64, members ...*Member) error {
	t.Helper()
	seen := map[Position]bool{}
	for _, m := range members {
		records, others := m.Received(t)
		for _, r := range records {
			seen[r] = true
		}
		if !m.Killed && !m.Alive() {
			t.Fatalf("%s %s has ended: %v\n%s", g.Name, m.ID, others, m.Tail(20))
		}
	}
	missing := 0
	for p := range int32(fixture.Partitions) {
		for o := from; o < to; o++ {
			if !seen[Position{p, o}] {
				missing++
			}
		}
	}
	if missing > 0 {
		return fmt.Errorf("%s: %d of %d records not received yet", g.Name, missing, fixture.Partitions*(to-from))
	}
	return nil
}

// CheckCommitted checks that every partition's committed offset is want.
func (g *Group) CheckCommitted(admin *kadm.Client, want int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	offsets, err := admin.FetchOffsets(ctx, g.ID)
	if err != nil {
		return err
	}
	for p := range int32(fixture.Partitions) {
		if at, ok := offsets.Lookup(g.ID, p); !ok || at.At != want {
			return fmt.Errorf("%s: offset of partition %d is %d, want %d", g.Name, p, at.At, want)
		}
	}
	return nil
}
