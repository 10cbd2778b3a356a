package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamsScenario drives streams groups (KIP-1071) and records the responses. It records task counts
// per subtopology rather than assignments.
type streamsScenario struct {
	*scenario
	group         string
	epoch         map[string]int32
	assignment    map[string]*kmsg.StreamsGroupHeartbeatResponse // last response with tasks, by member
	endpointEpoch map[string]int32                               // by member
}

type streamsBeat = kmsg.StreamsGroupHeartbeatRequest

func newStreamsScenario(t *testing.T, addr string) *streamsScenario {
	top := map[int16]int16{8: 9, 9: 9, 11: 9, 12: 4, 15: 5, 16: 5, 42: 2, 47: 0, 68: 1, 69: 1, 88: 1, 89: 1}
	e := &streamsScenario{scenario: &scenario{t: t, addr: addr, versions: top, conns: map[string]*client{}, ids: map[string]string{}}}
	e.awaitCoordinator()
	return e
}

// begin switches to a new group.
func (e *streamsScenario) begin(group string) {
	e.note("---- %s", group)
	e.group, e.epoch, e.assignment, e.endpointEpoch = group, map[string]int32{}, map[string]*kmsg.StreamsGroupHeartbeatResponse{}, map[string]int32{}
}

// countTopology reads topic "t", repartitions it and keeps counts in a state store.
func (e *streamsScenario) countTopology() *kmsg.StreamsGroupHeartbeatRequestTopology {
	compact := []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}
	return &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"t"}, RepartitionSinkTopics: []string{e.group + "-again"}},
		{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: e.group + "-again", ReplicationFactor: -1}},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: e.group + "-counts", ReplicationFactor: -1, Configs: compact}}},
	}}
}

func (e *streamsScenario) joining(req *streamsBeat) {
	req.MemberEpoch, req.RebalanceTimeoutMillis, req.Topology, req.EndpointInformationEpoch = 0, 60_000, e.countTopology(), -1
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	process := "process of " + req.MemberID
	req.ProcessID, req.ClientTags = &process, []kmsg.StreamsGroupHeartbeatRequestClientTag{}
}

func taskCounts(all []kmsg.TaskIDs) string {
	if all == nil {
		return "as before"
	}
	var out []string
	for _, ts := range all {
		out = append(out, fmt.Sprintf("%d of %s", len(ts.Partitions), ts.SubtopologyID))
	}
	slices.Sort(out)
	return "{" + strings.Join(out, " ") + "}"
}

func messageText(s *string) string {
	if s == nil {
		return "no message"
	}
	return *s
}

// send sends a heartbeat without recording it.
func (e *streamsScenario) send(name string, modify func(*streamsBeat)) *kmsg.StreamsGroupHeartbeatResponse {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrStreamsGroupHeartbeatRequest()).(*streamsBeat)
	req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis, req.EndpointInformationEpoch = e.group, e.id(name), e.epoch[name], -1, e.endpointEpoch[name]
	if name == strings.ToUpper(name) {
		req.InstanceID = &name
	}
	if modify != nil {
		modify(req)
	}
	return roundTrip[*kmsg.StreamsGroupHeartbeatResponse](e.conn("tool"), req)
}

func (e *streamsScenario) record(name, what string, resp *kmsg.StreamsGroupHeartbeatResponse) {
	if resp.ErrorCode != 0 {
		e.note("%s %s: error %d, epoch %d: %s", name, what, resp.ErrorCode, resp.MemberEpoch, messageText(resp.ErrorMessage))
		return
	}
	if resp.ActiveTasks != nil {
		e.assignment[name] = resp
	}
	e.epoch[name], e.endpointEpoch[name] = max(0, resp.MemberEpoch), resp.EndpointInformationEpoch
	var status []string
	for _, s := range resp.Status {
		status = append(status, fmt.Sprintf("%d %s", s.StatusCode, s.StatusDetail))
	}
	e.note("%s %s: epoch %d, active %s, standby %s, warm-up %s, status %q, offsets each %d ms, lag %d", name, what, resp.MemberEpoch, taskCounts(resp.ActiveTasks),
		taskCounts(resp.StandbyTasks), taskCounts(resp.WarmupTasks), status, resp.TaskOffsetIntervalMillis, resp.AcceptableRecoveryLag)
	var served []string
	for _, p := range resp.PartitionsByUserEndpoint {
		var active, standby []string
		for _, t := range p.ActivePartitions {
			active = append(active, fmt.Sprintf("%d of %s", len(t.Partitions), t.Topic))
		}
		for _, t := range p.StandbyPartitions {
			standby = append(standby, fmt.Sprintf("%d of %s", len(t.Partitions), t.Topic))
		}
		slices.Sort(active)
		slices.Sort(standby)
		served = append(served, fmt.Sprintf("  %s:%d is active for %v and standby for %v", p.UserEndpoint.Host, p.UserEndpoint.Port, active, standby))
	}
	slices.Sort(served)
	e.lines = append(e.lines, served...)
}

func (e *streamsScenario) beat(name, what string, modify func(*streamsBeat)) {
	e.t.Helper()
	e.record(name, what, e.send(name, modify))
}

// awaitTasks heartbeats until a member has tasks. Kafka creates internal topics asynchronously, so
// the intermediate responses and epochs are not recorded.
func (e *streamsScenario) awaitTasks(name, what string) {
	e.t.Helper()
	waitFor(e.t, func() bool {
		resp := e.send(name, nil)
		e.epoch[name], e.endpointEpoch[name] = resp.MemberEpoch, resp.EndpointInformationEpoch
		if len(resp.ActiveTasks) == 0 {
			return false
		}
		e.assignment[name] = resp
		e.note("%s %s: active %s, standby %s, status %v", name, what, taskCounts(resp.ActiveTasks), taskCounts(resp.StandbyTasks), resp.Status)
		return true
	})
}
