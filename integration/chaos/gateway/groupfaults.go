package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// The faults of this file are ordinary requests, which the gateway sends to the cluster on connections of its own.

const (
	clientID = "barnabas-chaos"
	// serverLimit bounds the attempt at one ZooKeeper server, which may be frozen.
	serverLimit = 10 * time.Second
)

var errNoMember = errors.New("it was no member of a group")

// Rebalance adds a member to the instance's group, which takes its share of the topics and reads nothing. It returns
// when that member has joined. ctx limits only the join.
func (g *Gateway) Rebalance(ctx context.Context, topics []string) (leave func(), err error) {
	m, found := g.latestMember(func(member) bool { return true })
	switch {
	case !found:
		return nil, errNoMember
	case m.protocol == zooKeeperProtocol:
		return g.registerBeside(ctx, m)
	case topics == nil:
		return nil, errors.New("the plan does not name the topic that it consumes")
	}
	balancers := []kgo.GroupBalancer{kgo.CooperativeStickyBalancer(), kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.StickyBalancer()}
	if m.protocol == classicProtocol {
		balancers = slices.DeleteFunc(balancers, func(b kgo.GroupBalancer) bool { return b.ProtocolName() != m.assignor })
	}
	if len(balancers) == 0 {
		return nil, fmt.Errorf("no other member can join a group with the assignor %.100q. Use expire-session instead", m.assignor)
	}
	joined := make(chan struct{})
	signal := sync.OnceFunc(func() { close(joined) })
	client, err := kgo.NewClient(kgo.SeedBrokers(g.Brokers...), kgo.ClientID(clientID), kgo.ConsumerGroup(m.group),
		kgo.ConsumeTopics(topics...), kgo.Balancers(balancers[0]), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { signal() }))
	if err != nil {
		return nil, err
	}
	client.PauseFetchTopics(topics...)
	select {
	case <-joined:
		return client.Close, nil
	case <-ctx.Done():
		client.Close()
		return nil, fmt.Errorf("no other member could join the group %s: %w", m.group, ctx.Err())
	}
}

// registerBeside registers a ZooKeeper-based member with the subscription of another.
func (g *Gateway) registerBeside(ctx context.Context, m member) (leave func(), err error) {
	path := fmt.Sprintf("/consumers/%s/ids/%[1]s_%s-%d-%08x", m.group, clientID, time.Now().UnixMilli(), rand.Uint32())
	err = g.atAnyZooKeeper(ctx, func(ctx context.Context, server string) error {
		nc, err := zkclient.Dial(ctx, server)
		if err != nil {
			return err
		}
		conn, err := zkclient.NewConn(ctx, nc, zkclient.NewSession(serverLimit), nil, func(jute.Event) {})
		if err != nil {
			return err
		}
		reply, err := conn.Call(ctx, jute.OpCreate, &jute.CreateRequest{Path: path, Data: m.znode, ACL: jute.OpenACL, Flags: jute.FlagEphemeral})
		if err == nil && reply.Code != jute.OK {
			err = errors.New(reply.Code.String())
		}
		if err != nil {
			conn.Close()
			return err
		}
		leave = conn.Close
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("no other member could register in the group %s: %w", m.group, err)
	}
	return leave, nil
}

// atAnyZooKeeper tries the servers in turn until one succeeds.
func (g *Gateway) atAnyZooKeeper(ctx context.Context, try func(ctx context.Context, server string) error) (err error) {
	for _, server := range g.ZooKeeper {
		attempt, cancel := context.WithTimeout(ctx, serverLimit)
		err = try(attempt, server)
		cancel()
		if err == nil {
			break
		}
	}
	return err
}

// ExpireSessions ends the instance's ZooKeeper sessions, and removes its members from their Kafka groups. As after
// a real expiry, the instance learns of it from a later request. The error says why none was ended.
func (g *Gateway) ExpireSessions(ctx context.Context, cluster kmsg.Requestor) error {
	g.mu.Lock()
	members, sessions := slices.Clone(g.members), maps.Clone(g.sessions)
	g.mu.Unlock()
	var results []error
	for _, m := range members {
		if m.protocol != zooKeeperProtocol {
			results = append(results, g.evict(ctx, cluster, m))
		}
	}
	for id, password := range sessions {
		results = append(results, g.atAnyZooKeeper(ctx, func(ctx context.Context, server string) error {
			return g.closeSession(ctx, server, id, password)
		}))
	}
	switch {
	case results == nil:
		return errors.New("it had no ZooKeeper session, and was no member of a group")
	case slices.Contains(results, nil):
		return nil
	}
	return fmt.Errorf("its session could not be ended: %w", results[len(results)-1])
}

// evict leaves a group in the name of a member.
func (g *Gateway) evict(ctx context.Context, cluster kmsg.Requestor, m member) error {
	var code int16
	if m.protocol == consumerProtocol {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = m.group, m.id, -1
		resp, err := req.RequestWith(ctx, cluster)
		if err != nil {
			return err
		}
		code = resp.ErrorCode
	} else {
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group, req.MemberID = m.group, m.id
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.staticID}}
		resp, err := req.RequestWith(ctx, cluster)
		if err != nil {
			return err
		}
		code = resp.ErrorCode
		for _, result := range resp.Members {
			code = cmp.Or(code, result.ErrorCode)
		}
	}
	if code == 0 {
		g.leave(m.id)
	}
	return kerr.ErrorForCode(code)
}

// closeSession resumes a session on a connection of its own, and closes it.
func (g *Gateway) closeSession(ctx context.Context, server string, id int64, password []byte) error {
	nc, err := zkclient.Dial(ctx, server)
	if err != nil {
		return err
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	call := func(request []byte) ([]byte, error) {
		err := writeFrame(nc, request)
		if err != nil {
			return nil, err
		}
		return readFrame(nc)
	}
	hello := jute.ConnectRequest{TimeoutMs: int32(serverLimit.Milliseconds()), SessionID: id, Password: password}
	frame, err := call(hello.Append(nil))
	var welcome jute.ConnectResponse
	err = cmp.Or(err, welcome.Decode(frame))
	if err != nil {
		return err
	}
	if welcome.TimeoutMs <= 0 {
		g.endSession(id)
		return zkclient.ErrExpired
	}
	frame, err = call(jute.RequestHeader{Xid: 1, Op: jute.OpClose}.Append(nil))
	if err != nil {
		return err
	}
	reply, _, err := jute.DecodeReply(frame)
	if err != nil {
		return err
	}
	if reply.Err != jute.OK { // the instance has taken its session back
		return errors.New(reply.Err.String())
	}
	g.endSession(id)
	return nil
}
