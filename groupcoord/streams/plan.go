package streams

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// assignor is Kafka's name for the only supported assignor.
const assignor = "sticky"

// Plan computes the draft's new epoch, if one was requested, and builds the deferred responses. No
// tasks are assigned during the initial rebalance delay.
func (c *Protocol) Plan(g *group.Group) {
	d := g.Draft
	if d == nil || d.NewEpoch == nil {
		return
	}
	row := &d.Row
	row.Generation = max(g.Highest, row.Generation, 1) + 1 // a new group's first is 2, as at Kafka
	row.ProtocolType, row.Protocol = "streams", assignor
	wasEmpty := g.Row == nil || len(g.Row.Members) == 0
	if delay := c.Setting(g.Name, state.StreamsDelay, c.Config.StreamsDelay.Milliseconds()); delay > 0 && wasEmpty {
		g.AssignAt = c.At(c.Now + group.Milliseconds(int32(delay)))
	}
	c.assign(g)
	c.Explain(g)
	replies := d.Replies
	d.Replies, d.NewEpoch = nil, nil
	for _, t := range replies { // first, so that all responses have the same endpoints
		if m := g.Member(t.Member); m != nil {
			c.advance(g, m, owned(t.Request.Kafka.Body.(*heartbeat)))
		}
	}
	for _, t := range replies {
		c.respond(g, t)
	}
}

// assign gives the members of a draft their targets.
func (c *Protocol) assign(g *group.Group) {
	row := &g.Draft.Row
	s := *row.Streams
	row.Streams = &s
	// The layout has each subtopology's number of tasks. A problem, such as a missing or wrongly partitioned
	// topic, makes the group not Ready, and all targets empty.
	layout, problem := topology.Of(s.Topology, c.partitions)
	row.Subscribed, s.Ready, s.Standbys = c.digest(s.Topology), problem == nil, c.standbys(g.Name)
	if c.Now < g.AssignAt && len(row.Members) > 0 {
		if s.Assigned == 0 {
			s.Assigned = row.Generation - 1 // 1 in a new group, as in Kafka; member epochs never decrease
		}
		return
	}
	s.Assigned = row.Generation
	var targets map[string]state.Tasks
	if s.Ready {
		targets = assign.Tasks(c.workers(g), layout.Work, int(s.Standbys))
	}
	for i, m := range row.Members {
		if to := targets[m.ID]; !to.Equal(m.Streams.Target) {
			n, sm := *m, *m.Streams
			sm.Target, n.Streams = to, &sm
			row.Members[i] = &n
			g.Draft.Touch(m.ID)
		}
	}
}

// workers returns the assignor's input, sorted by member ID.
func (c *Protocol) workers(g *group.Group) []assign.Worker {
	var out []assign.Worker
	for _, m := range g.Members() {
		w := assign.Worker{ID: m.ID, Process: m.Streams.Process, Has: m.Streams.Target, Offsets: map[state.Task]int64{}}
		if s := g.Sessions[m.ID]; s != nil {
			for _, o := range s.Offsets {
				w.Offsets[state.Task{Subtopology: o.SubtopologyID, Partition: o.Partition}] = o.Offset
			}
		}
		out = append(out, w)
	}
	slices.SortFunc(out, func(a, b assign.Worker) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// standbys returns the configured number of standby replicas per stateful task.
func (c *Protocol) standbys(group string) int32 {
	return int32(c.Setting(group, state.StreamsStandbys, int64(c.Config.StreamsStandbys)))
}

func (c *Protocol) partitions(topic string) int32 {
	if t, ok := c.View.Topic(topic); ok {
		return t.Partitions
	}
	return 0
}

// digest hashes the IDs and partition counts of a topology's topics.
func (c *Protocol) digest(t *state.Topology) uint64 {
	h := fnv.New64a()
	for _, name := range topology.Topics(t) {
		if row, ok := c.View.Topic(name); ok {
			_, _ = fmt.Fprintf(h, "%x %d\n", row.ID, row.Partitions)
		}
	}
	return h.Sum64()
}

// TopicsMoved consumes g.TopicsMoved, and requests a new epoch if the group's topics changed since
// its last assignment.
func (c *Protocol) TopicsMoved(g *group.Group) {
	p := g.TopicsMoved
	g.TopicsMoved = nil
	if p != nil && c.digest(g.Current().Streams.Topology) != g.Current().Subscribed {
		g.NewEpochFor(*p)
	}
}

// ReadsAny reports whether a topology uses any of topics.
func ReadsAny(t *state.Topology, topics []string) bool {
	return slices.ContainsFunc(topology.Topics(t), func(name string) bool { return slices.Contains(topics, name) })
}

// PutGroup proposes a draft, as a delta unless the group is new or changed its type.
func (c *Protocol) PutGroup(g *group.Group, d *group.Draft) {
	row := &d.Row
	row.State = state.GroupStable
	if len(row.Members) == 0 {
		row.State = state.GroupEmpty
	}
	s := row.Streams
	cmd := &statepb.PutGroup{
		ProtocolType: "streams",
		Streams:      &statepb.StreamsGroup{Assigned: s.Assigned, Ready: s.Ready, Standbys: s.Standbys},
		Delta:        g.Row != nil && g.Row.Streams != nil && !d.KindChanged,
	}
	if !cmd.Delta {
		cmd.Streams.Topology = topologyMessage(s.Topology)
	}
	if !cmd.Delta || !bytes.Equal(s.Description, g.Row.Streams.Description) {
		cmd.Streams.Description = s.Description
	}
	c.PutRow(g, d, cmd)
}

// topologyOf converts a request's topology to its stored form.
func topologyOf(t *kmsg.StreamsGroupHeartbeatRequestTopology) *state.Topology {
	out := &state.Topology{Epoch: t.Epoch}
	topics := func(in []kmsg.TopicInfo) (out []state.AppTopic) {
		for _, t := range in {
			a := state.AppTopic{Name: t.Topic, Partitions: t.NumPartitions, Replication: t.ReplicationFactor}
			for _, c := range t.Configs {
				a.Configs = append(a.Configs, state.KV{Name: c.Key, Value: c.Value})
			}
			out = append(out, a)
		}
		return out
	}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		sub := state.Subtopology{
			ID:           s.SubtopologyID,
			Sources:      s.SourceTopics,
			Sinks:        s.RepartitionSinkTopics,
			Repartitions: topics(s.RepartitionSourceTopics),
			Changelogs:   topics(s.StateChangelogTopics),
		}
		for _, c := range s.CopartitionGroups {
			var together []string
			for _, i := range c.SourceTopics {
				together = append(together, s.SourceTopics[i])
			}
			for _, i := range c.RepartitionSourceTopics {
				together = append(together, s.RepartitionSourceTopics[i].Topic)
			}
			sub.Copartitioned = append(sub.Copartitioned, together)
		}
		out.Subtopologies = append(out.Subtopologies, sub)
	}
	slices.SortFunc(out.Subtopologies, func(a, b state.Subtopology) int { return strings.Compare(a.ID, b.ID) })
	return out
}

func topologyMessage(t *state.Topology) *statepb.StreamsTopology {
	out := &statepb.StreamsTopology{Epoch: t.Epoch}
	topics := func(in []state.AppTopic) (out []*statepb.StreamsTopic) {
		for _, t := range in {
			out = append(out, &statepb.StreamsTopic{
				Name:        t.Name,
				Partitions:  t.Partitions,
				Replication: int32(t.Replication),
				Configs:     group.PairsMessage(t.Configs),
			})
		}
		return out
	}
	for _, s := range t.Subtopologies {
		sub := &statepb.StreamsSubtopology{
			Id:           s.ID,
			Sources:      s.Sources,
			Sinks:        s.Sinks,
			Repartitions: topics(s.Repartitions),
			Changelogs:   topics(s.Changelogs),
		}
		for _, c := range s.Copartitioned {
			sub.Copartitions = append(sub.Copartitions, &statepb.StreamsCopartition{Topics: c})
		}
		out.Subtopologies = append(out.Subtopologies, sub)
	}
	return out
}
