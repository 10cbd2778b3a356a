package streams

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Kafka 4.4's defaults for how often members report task offsets, and how far a task's state may lag.
const (
	taskOffsetIntervalMs  = 60_000
	acceptableRecoveryLag = 10_000
)

// describeAgain is how long a member has to describe the topology before another one is asked.
const describeAgain = 30 * time.Second

// respond reconciles a member and sends its response, deferred until the draft is applied if there
// is one.
func (c *Protocol) respond(g *group.Group, t group.Reply) {
	m := g.Member(t.Member)
	if m == nil {
		c.Refuse(t.Request, kerr.UnknownMemberID, "the member was removed or replaced while its request was pending")
		return
	}
	req := t.Request.Kafka.Body.(*heartbeat)
	has := owned(req)
	m = c.advance(g, m, has)
	c.RespondAfterDraft(g, t.Request, c.response(g, m, req, t.Full || missed(m.Streams, has)))
}

// missed reports whether a member lacks assigned tasks, which suggests a lost response. As in
// Kafka, the assignment is not resent to a member that still runs unassigned tasks; it is removed
// after its rebalance timeout.
func missed(m *state.StreamsMember, has *state.Tasks) bool {
	return has != nil && !within(m.Assigned, *has) && within(state.Tasks{Active: has.Active}, m.Assigned)
}

// response includes the member's tasks if they changed or full is set. It may ask the member for the
// topology's description, and then sets g.DescribeAt.
func (c *Protocol) response(g *group.Group, m *state.Member, req *heartbeat, full bool) *kmsg.StreamsGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = m.ID, m.Streams.Epoch
	beat, session := c.Setting(g.Name, state.StreamsHeartbeat, c.Config.StreamsHeartbeat.Milliseconds()), int64(m.SessionMs)
	if beat >= session { // validated separately; one may come from the broker's configuration
		beat = max(session/3, 1)
	}
	resp.HeartbeatIntervalMillis = int32(beat)
	resp.TaskOffsetIntervalMillis = int32(c.Setting(g.Name, topology.OffsetIntervalSetting, taskOffsetIntervalMs))
	lag := c.Setting(g.Name, topology.RecoveryLagSetting, acceptableRecoveryLag)
	resp.AcceptableRecoveryLagLegacy, resp.AcceptableRecoveryLag = int32(lag), lag
	resp.Status = c.status(g, m)
	if req.Version >= 1 && req.MemberEpoch > 0 && g.Current().Streams.Description == nil && c.Now >= g.DescribeAt {
		resp.TopologyDescriptionRequired, g.DescribeAt = true, c.Now+describeAgain // ask only one member
	}
	if full || reassigned(g, m) {
		resp.ActiveTasks, resp.StandbyTasks = TaskIDs(m.Streams.Assigned.Active), TaskIDs(m.Streams.Assigned.Standby)
		resp.WarmupTasks = []kmsg.TaskIDs{} // Kafka 4.4 gives none either
	}
	resp.EndpointInformationEpoch = endpointsEpoch(g)
	if resp.EndpointInformationEpoch != req.EndpointInformationEpoch {
		resp.PartitionsByUserEndpoint = c.sharedEndpoints(g.Current(), resp.EndpointInformationEpoch)
	}
	return resp
}

// reassigned reports whether the draft changes a member's tasks.
func reassigned(g *group.Group, m *state.Member) bool {
	if g.Draft == nil {
		return false
	}
	was := g.Row.Member(m.ID)
	return was == nil || was.Streams == nil || !was.Streams.Assigned.Equal(m.Streams.Assigned)
}

// status returns the conditions that keep the application from running normally.
func (c *Protocol) status(g *group.Group, m *state.Member) []kmsg.StreamsGroupHeartbeatResponseStatus {
	out := []kmsg.StreamsGroupHeartbeatResponseStatus{}
	add := func(s topology.Status, text string) {
		out = append(out, kmsg.StreamsGroupHeartbeatResponseStatus{StatusCode: int8(s), StatusDetail: text})
	}
	row := g.Current()
	if is := row.Streams.Topology.Epoch; m.Streams.TopologyEpoch < is {
		add(topology.StaleTopology, fmt.Sprintf(
			"The member's topology epoch %d is behind the group's topology epoch %d.",
			m.Streams.TopologyEpoch, is))
	}
	if row.Streams.Assigned < row.Generation {
		add(topology.Delayed, "Assignment delayed due to the configured initial rebalance delay.")
	}
	if !row.Streams.Ready {
		if _, p := topology.Of(row.Streams.Topology, c.partitions); p != nil { // nil if the topics were just created and a new epoch is pending
			add(p.Status, p.Text)
		}
	}
	if g.Shutdown != "" {
		add(topology.Shutdown, fmt.Sprintf(
			"Streams group member %s encountered a fatal error and requested a shutdown for the entire application.",
			state.Clip(g.Shutdown)))
	}
	return out
}

// TaskIDs converts tasks to their wire form.
func TaskIDs(tasks state.TaskSet) []kmsg.TaskIDs {
	out := []kmsg.TaskIDs{}
	for _, t := range tasks {
		if n := len(out); n == 0 || out[n-1].SubtopologyID != t.Subtopology {
			out = append(out, kmsg.TaskIDs{SubtopologyID: t.Subtopology})
		}
		last := &out[len(out)-1]
		last.Partitions = append(last.Partitions, t.Partition)
	}
	return out
}

type endpoint = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint

// endpointsEpoch returns a hash of the inputs of endpoints, which is stable across failovers, or 0 if
// no member has an endpoint.
func endpointsEpoch(g *group.Group) int32 {
	row := g.Current()
	if g.Draft == nil && g.EndpointsVersion == row.Version {
		return g.EndpointsEpoch
	}
	var text []byte
	for _, m := range row.Members {
		if m.Streams.Host == "" {
			continue
		}
		text = binary.BigEndian.AppendUint16(append(text, m.Streams.Host...), m.Streams.Port)
		for _, tasks := range []state.TaskSet{m.Streams.Assigned.Active, m.Streams.Assigned.Standby} {
			text = binary.BigEndian.AppendUint32(text, uint32(len(tasks)))
			for _, t := range tasks {
				text = binary.BigEndian.AppendUint32(append(text, t.Subtopology...), uint32(t.Partition))
			}
		}
	}
	epoch := int32(0)
	if len(text) > 0 {
		// The shift and the low bit make the hash positive, so that it differs from 0, which means no
		// endpoints.
		epoch = int32(crc32.ChecksumIEEE(binary.BigEndian.AppendUint64(text, row.Subscribed))>>1 | 1)
	}
	if g.Draft == nil {
		g.EndpointsEpoch, g.EndpointsVersion = epoch, row.Version
	}
	return epoch
}

// endpointList is a result of endpoints.
type endpointList struct {
	group             string
	generation, epoch int32
	endpoints         []endpoint
}

// sharedEndpoints is endpoints, but reuses the latest result, which every member is about to ask for.
func (c *Protocol) sharedEndpoints(row *state.Group, epoch int32) []endpoint {
	if l := c.latest; l == nil || l.group != row.Name || l.generation != row.Generation || l.epoch != epoch {
		c.latest = &endpointList{row.Name, row.Generation, epoch, c.endpoints(row)}
	}
	return c.latest.endpoints
}

// endpoints returns the partitions that each interactive query endpoint serves.
func (c *Protocol) endpoints(row *state.Group) []endpoint {
	out := []endpoint{}
	for _, m := range row.Members {
		if m.Streams.Host == "" {
			continue
		}
		e := kmsg.NewStreamsGroupHeartbeatResponsePartitionsByUserEndpoint()
		e.UserEndpoint.Host, e.UserEndpoint.Port = m.Streams.Host, m.Streams.Port
		c.read(row.Streams.Topology, m.Streams.Assigned.Active, func(topic string, partitions []int32) {
			p := kmsg.NewStreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition()
			p.Topic, p.Partitions = topic, partitions
			e.ActivePartitions = append(e.ActivePartitions, p)
		})
		c.read(row.Streams.Topology, m.Streams.Assigned.Standby, func(topic string, partitions []int32) {
			p := kmsg.NewStreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition()
			p.Topic, p.Partitions = topic, partitions
			e.StandbyPartitions = append(e.StandbyPartitions, p)
		})
		out = append(out, e)
	}
	return out
}

// read calls fn with each input topic of tasks, and the partitions that they consume.
func (c *Protocol) read(t *state.Topology, tasks state.TaskSet, fn func(topic string, partitions []int32)) {
	for _, of := range TaskIDs(tasks) {
		i, ok := slices.BinarySearchFunc(t.Subtopologies, of.SubtopologyID, func(s state.Subtopology, id string) int {
			return strings.Compare(s.ID, id)
		})
		if !ok {
			continue
		}
		for _, topic := range t.Subtopologies[i].Reads() {
			n := c.partitions(topic)
			if there := slices.DeleteFunc(slices.Clone(of.Partitions), func(p int32) bool { return p >= n }); len(there) > 0 {
				fn(topic, there)
			}
		}
	}
}
