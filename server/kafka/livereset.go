package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/livereset"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A live reset moves the committed offsets of a group whose members keep running. The client (package livereset)
// sends each step in a tagged field of an OffsetCommit: it checks the reset, applies it, and then observes whether
// the members fetch at the new offsets (liveresetfetches.go). A target is a partition with its new offset, and its
// holder is the member that has it. A start is an offset that the reset stores for a partition without a commit, so
// that the rebalance skips no records there. A group's sides are its ZooKeeper-based and its Kafka-protocol members.

const (
	// surveyTimeout limits the wait for another broker's fetches.
	surveyTimeout = 2 * time.Second
	// busyGroupPause is the wait before a reset is proposed again, because its group was changing.
	busyGroupPause = 10 * time.Millisecond
)

// liveReset serves a step. It needs the permissions of a commit.
func (h *groupHandlers) liveReset(ctx context.Context, c *call, name string) *livereset.Response {
	if h.deps.AskBroker == nil || h.deps.GroupLogs == nil {
		return &livereset.Response{Refusal: "this broker cannot reset a running group"}
	}
	var req livereset.Request
	err := json.Unmarshal(c.resetStep, &req)
	if err != nil {
		return &livereset.Response{Refusal: "malformed request: " + err.Error()}
	}
	req.Group = name
	needs := []permission{{acl.Read, acl.Group, name}}
	for _, t := range req.Targets {
		needs = append(needs, permission{acl.Read, acl.Topic, t.Topic})
	}
	if code := h.aclChecker(c).refuses(needs...); code != 0 {
		return &livereset.Response{Code: code}
	}
	if req.Step != livereset.StepLocal && !h.hasCurrentView(ctx) {
		return &livereset.Response{Retry: "the broker has lost contact with the controller"}
	}
	var resp *livereset.Response
	switch req.Step {
	case livereset.StepLocal:
		resp = h.localFetches(&req)
	case livereset.StepObserve:
		resp = h.observeReset(ctx, c, &req)
	case livereset.StepCheck, livereset.StepApply:
		resp = h.planReset(ctx, c, &req)
	default:
		return &livereset.Response{Refusal: fmt.Sprintf("the broker does not know the step %q", state.Clip(string(req.Step)))}
	}
	acls := h.aclChecker(c)
	resp.Starts = slices.DeleteFunc(resp.Starts, func(t livereset.Target) bool { return !acls.can(permission{acl.Describe, acl.Topic, t.Topic}) })
	return resp
}

// hasCurrentView reports whether this broker holds its lease, or gets it soon.
func (h *groupHandlers) hasCurrentView(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	return h.deps.InTouch == nil || h.deps.InTouch(ctx) == nil
}

// planReset checks a reset, and applies it if the step says so.
func (h *groupHandlers) planReset(ctx context.Context, c *call, req *livereset.Request) *livereset.Response {
	v := h.deps.Views.View()
	cmd := &statepb.ResetOffsets{Group: req.Group, KafkaSide: req.KafkaSide, ZookeeperSide: req.ZooKeeperSide, By: c.committer()}
	for _, t := range req.Targets {
		if _, exists := v.Partition(t.Topic, t.Partition); !exists || t.Offset < 0 {
			return &livereset.Response{Refusal: fmt.Sprintf("there is no offset %d in %s-%d", t.Offset, state.Clip(t.Topic), t.Partition)}
		}
	}
	cmd.Items = resetItems(v, req.Targets)
	if why := coordinator.ResetObstacle(v, cmd); why != "" {
		return &livereset.Response{Refusal: why}
	}
	resp := describeReset(v, req)
	// This also starts the watches, before the first member can fetch at its new offset.
	h.findStarts(ctx, c, v, req, resp)
	if resp.Retry != "" || resp.Refusal != "" || req.Step == livereset.StepCheck {
		return resp
	}
	cmd.Starts = resetItems(v, resp.Starts)
	asCommit := &statepb.CommitOffsets{Group: req.Group, Items: slices.Concat(cmd.Items, cmd.Starts)}
	resp.Refusal = h.chargeMetadata(withRequester(ctx, c, req.Group), v,
		&statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: asCommit}})
	if resp.Refusal != "" {
		return resp
	}
	res, err := h.proposeReset(ctx, cmd)
	switch {
	case err != nil:
		resp.Retry = err.Error()
	case res.Code == statepb.Code_OK:
		resp.Index = id.Index(res.Index)
	case res.Code == statepb.Code_STALE, res.Code == statepb.Code_STALE_TERM:
		resp.Retry = "the group or its coordinator keeps changing"
	default:
		resp.Refusal = res.Text
	}
	return resp
}

func resetItems(v *state.View, targets []livereset.Target) (items []*statepb.OffsetItem) {
	for _, t := range targets {
		topic, _ := v.Topic(t.Topic)
		items = append(items, &statepb.OffsetItem{Topic: t.Topic, TopicId: topic.ID[:], Partition: t.Partition, Offset: int64(t.Offset)})
	}
	return items
}

// proposeReset sends a reset to the coordinator, and repeats that while the group is changing.
func (h *groupHandlers) proposeReset(ctx context.Context, reset *statepb.ResetOffsets) (*statepb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	for {
		res, err := h.doGroupCommand(ctx, &statepb.Command{Level: state.LiveResetLevel, Body: &statepb.Command_ResetOffsets{ResetOffsets: reset}})
		if res.GetCode() != statepb.Code_STALE {
			return res, err
		}
		if !clock.Sleep(ctx, busyGroupPause) {
			return res, nil
		}
	}
}

// findStarts sets resp.Starts, or says why they are not known. A partition that no member is known to have fetched
// has no position to lose, and is left to auto.offset.reset.
func (h *groupHandlers) findStarts(ctx context.Context, c *call, v *state.View, req *livereset.Request, resp *livereset.Response) {
	local := livereset.Request{Reset: req.Reset}
	for _, p := range uncommitted(v, req, nil) {
		local.Uncommitted = append(local.Uncommitted, p.TopicPartition)
	}
	seen := map[id.TopicPartition][]id.Offset{}
	for _, report := range h.survey(ctx, c, local) {
		for _, t := range report.Starts {
			seen[t.TopicPartition] = append(seen[t.TopicPartition], t.Offset)
		}
	}
	if len(local.Uncommitted) == 0 {
		return
	}
	var doubts []string
	acls, done := h.aclChecker(c), map[id.TopicPartition]bool{}
	for _, p := range uncommitted(v, req, h.deps.GroupLogs(ctx, v, []string{req.Group})) {
		if p.End < 0 {
			resp.Retry = "the leader of a partition that the group reads without a committed offset does not respond"
			return
		}
		firsts := seen[p.TopicPartition]
		if p.Begin > 0 { // the leader remembers connections that have closed
			firsts = append(firsts, p.Begin)
		}
		switch {
		case done[p.TopicPartition]: // both sides may list it
		case !acls.can(permission{acl.Describe, acl.Topic, p.Topic}):
			doubts = append(doubts, "a partition that you may not describe")
		case len(firsts) == 0:
		case slices.Max(firsts) <= p.Start: // any later offset may be another reader's, or the end of a prefetch
			resp.Starts = append(resp.Starts, livereset.Target{TopicPartition: p.TopicPartition, Offset: p.Start})
		default:
			doubts = append(doubts, fmt.Sprintf("%s-%d (fetched from %v)", p.Topic, p.Partition, slices.Compact(slices.Sorted(slices.Values(firsts)))))
		}
		done[p.TopicPartition] = true
	}
	if len(doubts) > 0 {
		resp.Refusal = "the group has no committed offset in " + display.Abbreviate(slices.Compact(doubts)) + ", and where it began there is uncertain, " +
			"so a rebalance could skip records: give these partitions an offset in the same reset, for example with --from-file, or stop the group. " +
			"A fetched offset may be the end of a prefetch; the log start skips nothing"
	}
}

// uncommitted returns the partitions besides the targets to which the running members of the reset sides subscribe,
// and in which they have no offset. logs may be nil.
func uncommitted(v *state.View, req *livereset.Request, logs *groupcoord.LagLogs) (found []groupcoord.LagPartition) {
	named := map[id.TopicPartition]bool{}
	for _, t := range req.Targets {
		named[t.TopicPartition] = true
	}
	isReset := map[groupcoord.SideKind]bool{groupcoord.SharedSide: true, groupcoord.KafkaSide: req.KafkaSide, groupcoord.ZooKeeperSide: req.ZooKeeperSide}
	for _, side := range groupcoord.MeasureLag(v, req.Group, logs) {
		if !side.Live || !isReset[side.Kind] {
			continue
		}
		for _, p := range side.Partitions {
			if p.Committed < 0 && !p.Optional && !named[p.TopicPartition] {
				found = append(found, p)
			}
		}
	}
	return found
}

// observeReset returns the holders of the targets, and then their fetches.
func (h *groupHandlers) observeReset(ctx context.Context, c *call, req *livereset.Request) *livereset.Response {
	resp := describeReset(h.deps.Views.View(), req)
	for _, report := range h.survey(ctx, c, livereset.Request{Reset: req.Reset}) {
		for i, p := range report.Partitions {
			resp.Partitions[i].Readers = append(resp.Partitions[i].Readers, p.Readers...)
		}
	}
	return resp
}

// survey sends livereset.StepLocal to all live brokers, and returns the responses that arrive in time. Any replica
// may serve a member's fetches.
func (h *groupHandlers) survey(ctx context.Context, c *call, req livereset.Request) []*livereset.Response {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	defer waiting(ctx)()
	req.Step = livereset.StepLocal
	brokers := h.deps.Views.View().RegisteredBrokers()
	reports := make([]*livereset.Response, len(brokers))
	var wg sync.WaitGroup
	for i, b := range brokers {
		if b.Liveness != state.Live {
			continue
		}
		wg.Go(func() { // after an error, that broker's fetches go unseen, and confirm nothing
			resp, err := h.deps.AskBroker(ctx, b.ID, c.who(), req.Commit())
			if err == nil {
				reports[i], _ = req.Result(resp.(*kmsg.OffsetCommitResponse))
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(reports, func(r *livereset.Response) bool { return r == nil })
}

// describeReset returns what the metadata says of the targets.
func describeReset(v *state.View, req *livereset.Request) *livereset.Response {
	resp := &livereset.Response{Index: v.Index(), Partitions: make([]livereset.Partition, len(req.Targets))}
	row, exists := v.Group(req.Group)
	if !exists {
		return resp
	}
	shared, hasConsumers := !v.SidesSeparate(req.Group), false
	v.LiveRegistrations(req.Group, func(string, *state.Znode) bool { hasConsumers = true; return false })
	resp.Separate = !shared && hasConsumers && req.KafkaSide != req.ZooKeeperSide

	holders, subscribed := map[id.TopicPartition]livereset.Partition{}, groupcoord.TopicSet{}
	if shared || req.ZooKeeperSide {
		subscribed.AddOfConsumers(v, req.Group)
		addOwners(holders, v, row)
	}
	if shared || req.KafkaSide {
		subscribed.AddOfKafkaMembers(v, row)
		for _, m := range row.Members {
			for _, tp := range coordinator.AssignedTo(v, m) {
				holders[tp] = livereset.Partition{Holder: group.MemberText(m), Since: id.Index(row.Version)}
			}
		}
	}
	for i, t := range req.Targets {
		p, isHeld := holders[t.TopicPartition]
		p.Unsubscribed = !isHeld && len(subscribed) > 0 && !subscribed[t.Topic]
		resp.Partitions[i] = p
	}
	return resp
}

// addOwners adds the partitions that a group's ZooKeeper-based consumers own.
func addOwners(holders map[id.TopicPartition]livereset.Partition, v *state.View, row *state.Group) {
	for consumer, topics := range v.Claimed(row.Name) {
		for topic, partitions := range topics {
			for _, n := range partitions {
				p := livereset.Partition{Holder: "member " + state.Clip(consumer)}
				if !row.AwaitsClaim(topic, n) {
					p.Since = id.Index(row.Version)
				}
				holders[id.TopicPartition{Topic: topic, Partition: n}] = p
			}
		}
	}
}
