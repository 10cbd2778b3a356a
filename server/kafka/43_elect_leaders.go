package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var electLeadersAPI = deduplicated(register(43, 2, (*handlers).electLeaders, electLeadersRule), func(req *kmsg.ElectLeadersRequest) {
	req.Topics = distinctPartitions(
		req.Topics,
		func(t *kmsg.ElectLeadersRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
		func(p *int32) int32 { return *p },
	)
})

var electLeadersRule = wholeRequest(func(a *aclChecker, _ *kmsg.ElectLeadersRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
	func(r *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse, code int16) {
		resp.ErrorCode = code
		for _, t := range r.Topics {
			out := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: p, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}
	})

const (
	uncleanElection = 1
	electionTries   = 5
)

// electLeaders runs preferred (KIP-183) or unclean (KIP-460) elections. A null topic list selects
// all partitions that need an election.
func (h *topicHandlers) electLeaders(ctx context.Context, _ *call, req *kmsg.ElectLeadersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	if req.ElectionType != 0 && req.ElectionType != uncleanElection {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	v := h.deps.Views.View()
	asked, all := req.Topics, req.Topics == nil
	if all {
		v.Topics(func(t *state.Topic) bool {
			r := kmsg.ElectLeadersRequestTopic{Topic: t.Name, Partitions: state.AllPartitions(t.Partitions)}
			asked = append(asked, r)
			return true
		})
	}
	var open []openElection
	for _, t := range asked {
		out := kmsg.NewElectLeadersResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.ElectLeadersResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			_, f := election(v, t.Topic, p, req.ElectionType == uncleanElection, all)
			notNeeded := f != nil && f.code == kerr.ElectionNotNeeded.Code
			if all && notNeeded {
				continue
			}
			o := kmsg.NewElectLeadersResponseTopicPartition()
			o.Partition = p
			out.Partitions = append(out.Partitions, o)
			open = append(open, openElection{t.Topic, &out.Partitions[len(out.Partitions)-1]})
		}
		if len(out.Partitions) > 0 {
			resp.Topics = append(resp.Topics, out)
		}
	}
	if req.ElectionType == uncleanElection && !all {
		open = h.withoutServing(ctx, v, open)
	}
	h.elect(ctx, req, open)
	return resp
}

// withoutServing responds with ELECTION_NOT_NEEDED for the partitions whose leaders serve, and returns
// the others. The metadata does not show that, so it asks the leaders.
// A partition is Unsure if it is not known which replica has the longest log, so its leader does not count as
// serving. LogEnds returns -1 for a leader that does not serve.
func (h *topicHandlers) withoutServing(ctx context.Context, v *state.View, open []openElection) (rest []openElection) {
	var led []openElection
	var asked []id.TopicPartition
	for _, p := range open {
		if row, ok := v.Partition(p.topic, p.out.Partition); ok && row.Leader != id.NoBroker && !row.Unsure {
			led, asked = append(led, p), append(asked, id.TopicPartition{Topic: p.topic, Partition: p.out.Partition})
		} else {
			rest = append(rest, p)
		}
	}
	for i, end := range h.deps.LogEnds(ctx, asked) {
		if p := led[i]; end >= 0 {
			p.out.ErrorCode, p.out.ErrorMessage = faultOf(kerr.ElectionNotNeeded, "").codeAndMessage()
		} else {
			rest = append(rest, p)
		}
	}
	return rest
}

// openElection is a partition whose result is not final yet. out points into the response, whose partition
// lists are allocated at full capacity so that it stays valid.
type openElection struct {
	topic string
	out   *kmsg.ElectLeadersResponseTopicPartition
}

// elect proposes the elections and retries those with a stale partition epoch. Concurrent ISR
// changes are most likely after a restart, which is also when elections are requested.
func (h *topicHandlers) elect(ctx context.Context, req *kmsg.ElectLeadersRequest, open []openElection) {
	for tries := 1; len(open) > 0; tries++ {
		v, cmd, waiting := h.deps.Views.View(), &statepb.ElectLeaders{}, open[:0]
		for _, p := range open {
			e, f := election(v, p.topic, p.out.Partition, req.ElectionType == uncleanElection, req.Topics == nil)
			p.out.ErrorCode, p.out.ErrorMessage = f.codeAndMessage()
			if f == nil {
				cmd.Elections, waiting = append(cmd.Elections, e), append(waiting, p)
			}
		}
		if len(waiting) == 0 {
			break
		}
		res, err := h.propose(ctx, req.TimeoutMillis, &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: cmd}})
		open = nil
		for i, p := range waiting {
			part := res // without a result per election, that of the command applies to each
			if err == nil && len(res.Parts) == len(waiting) {
				part = res.Parts[i]
			}
			p.out.ErrorCode, p.out.ErrorMessage = resultFault(part, err).codeAndMessage()
			if err == nil && part.GetCode() == statepb.Code_STALE && tries < electionTries {
				open = append(open, p)
			}
		}
	}
}

// election chooses a partition's leader.
//
// An explicitly named partition gets an unclean election even if it has a leader, because that
// leader may have lost records and be refusing to serve (partition/internal/replica/compare.go).
// A request for all partitions also covers those whose leaders await all replicas after a metadata
// loss.
func election(v *state.View, topic string, p int32, unclean, all bool) (*statepb.Election, *fault) {
	t, ok := v.Topic(topic)
	if !ok {
		return nil, faultOf(kerr.UnknownTopicOrPartition, "No such topic as "+clip(topic))
	}
	row, ok := v.Partition(topic, p)
	if !ok {
		return nil, faultOf(kerr.UnknownTopicOrPartition, fmt.Sprintf("No such partition as %s-%d", topic, p))
	}
	live := func(b id.BrokerID) bool {
		r, ok := v.Broker(b)
		return ok && r.Liveness == state.Live
	}
	e := &statepb.Election{TopicId: t.ID[:], Partition: p, PartitionEpoch: int32(row.Epoch), Unclean: unclean}
	first := row.Replicas[0]
	switch {
	case !unclean && row.Leader == first, unclean && all && row.Leader != id.NoBroker && !row.Unsure:
		return nil, faultOf(kerr.ElectionNotNeeded, "")
	case !unclean && (!live(first) || !slices.Contains(row.ISR, first)):
		return nil, faultOf(kerr.PreferredLeaderNotAvailable, fmt.Sprintf(
			"The preferred leader was not available. Broker %d is offline or out of sync.",
			first))
	case !unclean:
		e.Leader = int32(first)
		return e, nil
	}
	// An unclean election prefers the current leader, then an in-sync replica, then any live one.
	for _, group := range [][]id.BrokerID{{row.Leader}, row.ISR, row.Replicas} {
		if i := slices.IndexFunc(group, live); i >= 0 {
			e.Leader = int32(group[i])
			return e, nil
		}
	}
	return nil, faultOf(kerr.EligibleLeadersNotAvailable, "all replicas are offline")
}
