package apps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// sampleTimeout bounds one sample. Samples fail during faults, and the next one replaces them.
const sampleTimeout = 3 * time.Second

// group is what the cluster has shown of one consumer group on one topic.
type group struct {
	name        string
	active      time.Time // of the last change
	committed   map[partition]int64
	commits     map[partition][]commit
	owners      map[partition]string // the last complete assignment
	assignments []audit.Finding
	size        int         // its members in the last sample, with or without partitions
	hadMembers  []time.Time // element i is when it last had more than i members
}

// shares returns the number of partitions of each member that has any, largest first.
func (g group) shares() []int {
	counts := map[string]int{}
	for _, member := range g.owners {
		counts[member]++
	}
	return slices.SortedFunc(maps.Values(counts), func(a, b int) int { return b - a })
}

// observer samples all consumer groups, so it needs nothing from the applications.
type observer struct {
	run   *Run
	admin *kadm.Client
	zk    *zk.Conn // nil unless Options.Separate

	mu     sync.Mutex
	groups map[[2]string]*group // by topic and name
}

func (r *Run) observe() *observer {
	o := &observer{run: r, admin: kadm.NewClient(r.client()), groups: map[[2]string]*group{}}
	if r.Separate {
		var err error
		if o.zk, _, err = zk.Connect(strings.Split(r.ZooKeeper, ","), 30*time.Second, zk.WithLogger(log.New(io.Discard, "", 0))); err != nil {
			r.t.Fatal(err)
		}
		context.AfterFunc(r.ctx, o.zk.Close)
	}
	known := map[string]bool{}
	o.poll(func(ctx context.Context) {
		listed, _ := o.admin.ListGroups(ctx) // some brokers may have responded
		names := listed.Groups()
		if o.zk != nil {
			more, _, _ := o.zk.Children("/consumers")
			names = append(names, more...)
		}
		for _, name := range names {
			if !known[name] && !strings.HasPrefix(name, "verify-") {
				known[name] = true
				o.poll(func(ctx context.Context) { o.sample(ctx, name) })
			}
		}
	})
	return o
}

func (o *observer) poll(sample func(context.Context)) {
	o.run.wg.Go(func() {
		for clock.Sleep(o.run.ctx, pollInterval) {
			ctx, cancel := context.WithTimeout(o.run.ctx, sampleTimeout)
			sample(ctx)
			cancel()
		}
	})
}

func (o *observer) sample(ctx context.Context, name string) {
	fetched, err := o.admin.FetchOffsets(ctx, name)
	if err != nil || fetched.Error() != nil {
		return
	}
	members := o.members(ctx, name)
	size := len(members)
	hasZnodes := false
	if o.zk != nil {
		hasZnodes, _, err = o.zk.Exists("/consumers/" + name)
		if err != nil {
			return
		}
		registered, _, _ := o.zk.Children("/consumers/" + name + "/ids") // only a ZooKeeper-based group has them
		size += len(registered)
	}
	for _, f := range o.run.feeds {
		offsets, owners := map[partition]int64{}, map[partition]string{}
		for _, p := range f.partitions {
			if offset, ok := fetched.Lookup(p.topic, p.number); ok && offset.At >= 0 {
				offsets[p] = offset.At
			}
			for member, assigned := range members {
				if assigned.Lookup(p.topic, p.number) {
					owners[p] = member
				}
			}
		}
		if !hasZnodes || o.readZnodes(name, f, offsets, owners) == nil {
			o.record(name, f, offsets, owners, size)
		}
	}
}

// members returns the partitions of each member, in either group protocol.
func (o *observer) members(ctx context.Context, name string) map[string]kadm.TopicsSet {
	members := map[string]kadm.TopicsSet{}
	classic, _ := o.admin.DescribeGroups(ctx, name)
	for _, m := range classic[name].Members {
		var assigned kadm.TopicsSet
		if assignment, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range assignment.Topics {
				assigned.Add(t.Topic, t.Partitions...)
			}
		}
		members[m.MemberID] = assigned
	}
	if len(members) == 0 && o.zk == nil {
		modern, _ := o.admin.DescribeConsumerGroups(ctx, name)
		for _, m := range modern[name].Members {
			members[m.MemberID] = m.Assignment
		}
	}
	return members
}

// readZnodes adds the offsets and owners of a ZooKeeper-based group.
func (o *observer) readZnodes(name string, f *feed, offsets map[partition]int64, owners map[partition]string) (failure error) {
	for _, p := range f.partitions {
		get := func(kind string) string {
			data, _, err := o.zk.Get(fmt.Sprintf("/consumers/%s/%s/%s/%d", name, kind, p.topic, p.number))
			if !errors.Is(err, zk.ErrNoNode) {
				failure = errors.Join(failure, err)
			}
			return string(data)
		}
		if offset, err := strconv.ParseInt(get("offsets"), 10, 64); err == nil {
			offsets[p] = max(offsets[p], offset)
		}
		if owner := get("owners"); owner != "" {
			owners[p] = owner
		}
	}
	return failure
}

// record notes what has changed. An assignment counts once every partition has an owner.
func (o *observer) record(name string, f *feed, offsets map[partition]int64, owners map[partition]string, size int) {
	if len(offsets)+len(owners) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	key, now := [2]string{f.Name, name}, time.Now()
	if o.groups[key] == nil {
		o.groups[key] = &group{name: name, active: now, committed: map[partition]int64{}, commits: map[partition][]commit{}}
	}
	g := o.groups[key]
	g.size = size
	g.hadMembers = append(slices.Repeat([]time.Time{now}, size), g.hadMembers[min(size, len(g.hadMembers)):]...)
	for p, offset := range offsets {
		if before, known := g.committed[p]; !known || before != offset {
			g.committed[p], g.active = offset, now
			g.commits[p] = append(g.commits[p], commit{offset, now})
			o.run.Trace("commit", map[string]any{"group": name, "topic": p.topic, "partition": p.number, "offset": offset})
		}
	}
	if len(owners) >= len(f.partitions) && !maps.Equal(owners, g.owners) {
		g.owners, g.active = owners, now
		count := len(g.shares())
		g.assignments = append(g.assignments, finding(now, "group %s rebalanced; members with partitions: %d", name, count))
		o.run.Trace("assignment", map[string]any{"group": name, "topic": f.Name, "owners": owners})
	}
}

// groupsOn returns snapshots of the groups that consume a topic.
func (o *observer) groupsOn(topic string) (all []group) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key, g := range o.groups {
		if key[0] == topic {
			snapshot := *g
			snapshot.committed, snapshot.commits = maps.Clone(g.committed), maps.Clone(g.commits)
			all = append(all, snapshot)
		}
	}
	return all
}
