package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/share"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// shareRequest holds the member and acknowledgements of a ShareFetch or ShareAcknowledge.
type shareRequest struct {
	h        *shareHandlers
	c        *call
	acls     *aclChecker
	who      shareMember
	settings share.Settings
	renews   bool // RENEW acknowledgements are allowed
	acks     []partitionAcks
	fault    *fault // of the whole request
}

type partitionAcks struct {
	at      sharedPartition
	batches []inflight.Acknowledgement
	fault   *fault
}

// newShareRequest validates the member and authorizes its group. The caller must check the result's fault.
func (h *shareHandlers) newShareRequest(c *call, group, member *string) *shareRequest {
	a := &shareRequest{h: h, c: c, acls: h.aclChecker(c)}
	if group == nil || *group == "" || member == nil || *member == "" {
		a.fault = faultOf(kerr.InvalidRequest, "The group ID and member ID must not be empty.")
		return a
	}
	if len(*group) > state.MaxText || len(*member) > state.MaxText { // its session keeps both
		a.fault = faultOf(kerr.InvalidRequest, "The group ID or member ID is too long.")
		return a
	}
	a.who, a.settings = shareMember{*group, *member}, h.shareSettings(*group)
	if code := a.acls.refuses(permission{acl.Read, acl.Group, *group}); code != 0 {
		a.fault = &fault{code: code}
	}
	return a
}

// refusesTopic returns the authorization error code for reading a topic, or 0. An unknown topic
// passes, and fails later.
func (a *shareRequest) refusesTopic(topic id.TopicID) int16 {
	if t, ok := a.h.deps.Views.View().TopicByID(topic); ok {
		return a.acls.refuses(permission{acl.Read, acl.Topic, t.Name})
	}
	return 0
}

// addAcks validates and records a partition's n acknowledgement batches.
func (a *shareRequest) addAcks(at sharedPartition, n int, batch func(i int) (first, last int64, types []int8)) {
	entry := partitionAcks{at: at}
	end := int64(-1) // the last offset of the batches so far
	for i := range n {
		first, last, types := batch(i)
		ack := inflight.Acknowledgement{First: id.Offset(first), Last: id.Offset(last)}
		switch {
		case first > last || first < end:
			entry.fault = faultOf(kerr.InvalidRequest, "Acknowledgement batches are not in order.")
		case first == end:
			entry.fault = faultOf(kerr.InvalidRecordState, "A record is acknowledged twice.")
		case len(types) != 1 && int64(len(types)) != last-first+1:
			entry.fault = faultOf(kerr.InvalidRequest, "An acknowledgement batch must have either one type or one type per record.")
		}
		for _, t := range types {
			v := inflight.Verdict(t)
			if v < inflight.Gap || v > inflight.Renew || v == inflight.Renew && !a.renews {
				entry.fault = faultOf(kerr.InvalidRequest, fmt.Sprintf("Unknown acknowledge type %d.", t))
			}
			ack.Verdicts = append(ack.Verdicts, v)
		}
		end = max(end, last)
		entry.batches = append(entry.batches, ack)
	}
	a.acks = append(a.acks, entry)
}

// applyAcks applies the acknowledgements, waits until they are durable, and returns one result per
// partition.
func (a *shareRequest) applyAcks(ctx context.Context) []*fault {
	out := make([]*fault, len(a.acks))
	each(len(a.acks), func(i int) {
		entry := &a.acks[i]
		out[i] = entry.fault
		if out[i] != nil {
			return
		}
		if code := a.refusesTopic(entry.at.topic); code != 0 {
			out[i] = faultOf(kerr.TopicAuthorizationFailed, "")
			return
		}
		k := share.Key{Group: a.who.group, Topic: entry.at.topic, Partition: entry.at.partition}
		out[i] = shareFault(a.h.manager.Acknowledge(ctx, k, a.who.member, entry.batches))
	})
	return out
}

func shareFault(err error) *fault {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, inflight.ErrNotAcquired):
		return faultOf(kerr.InvalidRecordState, err.Error())
	case errors.Is(err, inflight.ErrNeverGiven):
		return faultOf(kerr.InvalidRequest, err.Error())
	case errors.Is(err, share.ErrUnknownGroup):
		return faultOf(kerr.GroupIDNotFound, err.Error())
	}
	return &fault{codeOf(err), err.Error()}
}

// connectionClosed ends the sessions that a connection began.
func (h *shareHandlers) connectionClosed(conn uint64) {
	for _, who := range h.sessions.of(conn) {
		h.endShareSession(who)
	}
}

// endShareSession closes a member's session and releases its acquired records.
func (h *shareHandlers) endShareSession(who shareMember) {
	for _, p := range h.sessions.end(who) {
		h.manager.Release(share.Key{Group: who.group, Topic: p.topic, Partition: p.partition}, who.member)
	}
}
