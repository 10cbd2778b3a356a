package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// This file has the workloads of group coordinators. Their groups consume the workload's topic.

// coordinator returns the address of a group's coordinator, once that has loaded the group's offsets.
func (s *side) coordinator(ctx context.Context, c *conn, group string) (addr string, err error) {
	err = eventually(ctx, func() error {
		resp, err := call[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: group})
		if err != nil {
			return err
		}
		addr = net.JoinHostPort(resp.Host, strconv.Itoa(int(resp.Port)))
		found, err := s.dial(ctx, addr)
		if err != nil {
			return err
		}
		return errors.Join(found.succeed(s.offsetFetch(group)), found.Close())
	})
	return addr, err
}

// member is a client of one group, with a connection to its coordinator.
type member struct {
	*conn
	group string
}

func (s *side) newMember(ctx context.Context, c *conn, group string) (member, error) {
	addr, err := s.coordinator(ctx, c, group)
	if err != nil {
		return member{}, err
	}
	own, err := s.dial(ctx, addr)
	return member{own, group}, err
}

// withMembers makes a step of a function that needs one client for each of the workload's groups.
// The groups are the same in every round, and so are their coordinators.
func withMembers(f func(context.Context, *bench, *side, []member) (result, error)) step {
	return withConn(func(ctx context.Context, b *bench, s *side, c *conn) (_ result, err error) {
		members := make([]member, s.groups)
		for i := range members {
			members[i], err = s.newMember(ctx, c, fmt.Sprint(s.name, "-", i))
			if err != nil {
				return result{}, err
			}
		}
		return f(ctx, b, s, members)
	})
}

// commit commits one offset for all partitions, as a consumer outside of a generation does.
func (s *side) commit(m member, version int16, offset int64) error {
	rt := kmsg.OffsetCommitRequestTopic{Topic: s.data.name}
	for p := range s.partitions {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = p, offset, new("")
		rt.Partitions = append(rt.Partitions, rp)
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Topics = version, m.group, []kmsg.OffsetCommitRequestTopic{rt}
	resp, err := call[*kmsg.OffsetCommitResponse](m.conn, req)
	if err != nil {
		return err
	}
	return expect("offsets committed", len(resp.Topics[0].Partitions), len(rt.Partitions))
}

func (s *side) offsetFetch(group string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: 1, Group: group,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: s.data.name, Partitions: sequence(s.partitions)}}}
}

// commitToBrokers has each group commit rising offsets, and counts requests.
func commitToBrokers(version int16) step {
	return withMembers(func(_ context.Context, b *bench, s *side, members []member) (result, error) {
		offsets := make([]int64, len(members))
		return b.repeat(s, len(members), func(i int) (int, error) {
			offsets[i]++
			err := s.commit(members[i], version, offsets[i])
			if s.Name == oldKafka && errors.Is(err, kerr.RequestTimedOut) {
				return 0, nil // that release occasionally times out under concurrent commits
			}
			return 1, err
		})
	})
}

var fetchOffsets = withMembers(func(ctx context.Context, b *bench, s *side, members []member) (result, error) {
	const offset = 7
	m := members[0]
	err := eventually(ctx, func() error { return s.commit(m, 1, offset) })
	if err != nil {
		return result{}, err
	}
	return ask(b, s, m.conn, s.offsetFetch(m.group), func(resp *kmsg.OffsetFetchResponse) error {
		err := expect("offsets fetched", len(resp.Topics[0].Partitions), int(s.partitions))
		for _, p := range resp.Topics[0].Partitions {
			err = errors.Join(err, expect("committed offset", p.Offset, offset))
		}
		return err
	})
})

// join makes a client the only member of its classic group, sends one heartbeat, and returns the member's ID.
func (s *side) join(m member) (string, error) {
	const longestSession = 30 * 60_000
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{s.data.name}}
	joined, err := call[*kmsg.JoinGroupResponse](m.conn, &kmsg.JoinGroupRequest{Version: 2, Group: m.group,
		SessionTimeoutMillis: longestSession, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}})
	if err != nil {
		return "", err
	}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: s.data.name, Partitions: sequence(s.partitions)}}}
	id, generation := joined.MemberID, joined.Generation
	return id, errors.Join(
		expect("members", len(joined.Members), 1),
		m.succeed(&kmsg.SyncGroupRequest{Version: 1, Group: m.group, Generation: generation, MemberID: id,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: id, MemberAssignment: assignment.AppendTo(nil)}}}),
		m.succeed(&kmsg.HeartbeatRequest{Version: 1, Group: m.group, Generation: generation, MemberID: id}))
}

var joinAndLeave = withMembers(func(_ context.Context, b *bench, s *side, members []member) (result, error) {
	return b.repeat(s, len(members), func(i int) (int, error) {
		m := members[i]
		id, err := s.join(m)
		if err != nil {
			return 0, err
		}
		return 1, m.succeed(&kmsg.LeaveGroupRequest{Version: 1, Group: m.group, MemberID: id})
	})
})

// sendHeartbeats measures a member of the KIP-848 protocol that owns all partitions.
var sendHeartbeats = withConn(func(ctx context.Context, b *bench, s *side, c *conn) (result, error) {
	m, err := s.newMember(ctx, c, s.name)
	if err != nil {
		return result{}, err
	}
	req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: m.group, MemberID: "AAAAAAAAAAAAAAAAAAAAAQ", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{s.data.name}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	err = eventually(ctx, func() error {
		resp, err := call[*kmsg.ConsumerGroupHeartbeatResponse](m.conn, req)
		if err != nil {
			return err
		}
		req.MemberEpoch, req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = resp.MemberEpoch, -1, nil, nil
		if resp.Assignment == nil || len(resp.Assignment.Topics) == 0 {
			return errors.New("the member has no partitions")
		}
		assigned := resp.Assignment.Topics[0]
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: assigned.TopicID, Partitions: assigned.Partitions}}
		return errors.Join(expect("partitions assigned", len(assigned.Partitions), int(s.partitions)), m.succeed(req))
	})
	if err != nil {
		return result{}, err
	}
	req.Topics = nil // unchanged
	return ask(b, s, m.conn, req, func(resp *kmsg.ConsumerGroupHeartbeatResponse) error {
		return expect("member epoch", resp.MemberEpoch, req.MemberEpoch)
	})
})

// applicationPrefix begins the names of the groups that describeGroups finds.
const applicationPrefix = "application-"

// fillGroups creates the workload's groups, each with one member.
func fillGroups(ctx context.Context, b *bench, s *side) (result, error) {
	const workers = 10
	var running errgroup.Group
	for worker := range workers {
		joinSome := preparation(func(ctx context.Context, s *side, c *conn) error {
			for i := worker; i < s.groups; i += workers {
				m, err := s.newMember(ctx, c, fmt.Sprint(applicationPrefix, i))
				if err != nil {
					return err
				}
				_, err = s.join(m)
				if err != nil {
					return err
				}
			}
			return nil
		})
		running.Go(func() error {
			_, err := joinSome(ctx, b, s)
			return err
		})
	}
	return result{}, running.Wait()
}

// describeGroups lists and describes the groups of every broker, as a monitor does, and counts such passes.
var describeGroups = withConn(func(ctx context.Context, b *bench, s *side, _ *conn) (_ result, err error) {
	conns := make([]*conn, nodes)
	for i := range conns {
		conns[i], err = s.dial(ctx, s.Brokers[i])
		if err != nil {
			return result{}, err
		}
	}
	return b.repeat(s, 1, func(int) (int, error) {
		members := 0
		for _, c := range conns {
			n, err := describeApplications(c)
			if err != nil {
				return 0, err
			}
			members += n
		}
		return 1, expect("members described", members, s.groups)
	})
})

// describeApplications returns the number of members in the groups of fillGroups that one broker coordinates.
func describeApplications(c *conn) (members int, err error) {
	listed, err := call[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{Version: 4})
	if err != nil {
		return 0, err
	}
	req := &kmsg.DescribeGroupsRequest{Version: 5}
	for _, g := range listed.Groups {
		if strings.HasPrefix(g.Group, applicationPrefix) {
			req.Groups = append(req.Groups, g.Group)
		}
	}
	described, err := call[*kmsg.DescribeGroupsResponse](c, req)
	if err != nil {
		return 0, err
	}
	for _, g := range described.Groups {
		members += len(g.Members)
	}
	return members, nil
}
