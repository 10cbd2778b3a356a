package groupcoord

import (
	"context"
	"fmt"
	"log/slog"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Caller sends RPCs to other nodes.
type Caller interface {
	Call(ctx context.Context, t peer.Target, method string, payload []byte) ([]byte, error)
}

// Leaders locates the Raft leader, which runs the coordinator.
type Leaders interface {
	// Leader returns the Raft leader's directory, "" when none is known, and a channel that is closed at the next change.
	Leader() (id.DirectoryID, <-chan struct{})
}

// Applied reads the local state and waits for it.
type Applied interface {
	View() *state.View
	// WaitIndex returns when the local view has reached an index, or with ctx's error.
	WaitIndex(ctx context.Context, i id.Index) error
}

// ClientConfig is what a Client needs; all fields but Self, Local, Sign and Log are required.
type ClientConfig struct {
	Caller  Caller
	Leaders Leaders
	Views   Applied
	Self    id.DirectoryID // this node
	Local   *Driver        // this node's driver, called without an RPC; may be nil
	// Sign adds the author of a context to an administrative command; see raftmeta.Proposer.Sign.
	Sign func(context.Context, *statepb.Command) *statepb.Command
	Log  *slog.Logger
}

// Client forwards the group requests of this node's clients to the coordinator.
type Client struct{ cfg ClientConfig }

// NewClient returns a Client. It starts no goroutines.
func NewClient(cfg ClientConfig) *Client {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Sign == nil {
		cfg.Sign = func(_ context.Context, c *statepb.Command) *statepb.Command { return c }
	}
	return &Client{cfg: cfg}
}

// retryPause is the back-off between attempts. A leader change cuts it short.
const retryPause = 50 * time.Millisecond

// Do sends a command to the coordinator, retrying across failovers until ctx ends. It returns once
// the local view reflects the result. After an error the outcome is unknown.
func (c *Client) Do(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	re, err := c.do(ctx, core.Request{Command: c.cfg.Sign(ctx, cmd)})
	if err != nil {
		return nil, err
	}
	return re.res, nil
}

// Ask forwards a Kafka group request of any version to the coordinator. It waits like Do, but gives
// up if no coordinator can be found. After an error the outcome is unknown, and the client should
// rediscover its coordinator.
func (c *Client) Ask(ctx context.Context, clientID string, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	re, err := c.do(ctx, core.Request{Kafka: &core.KafkaRequest{Body: req, ClientID: clientID, Client: who, Nonce: nonce(req)}})
	if err != nil {
		return nil, err
	}
	return re.answer, nil
}

// nonce is a random UUID for requests that may make a member.
func nonce(req kmsg.Request) string {
	switch req.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.ConsumerGroupHeartbeatRequest: // members of streams groups name themselves
	default:
		return ""
	}
	return uuid.NewV4().String()
}

// findCoordinatorTimeout limits Ask's retries, so that a partitioned node sends its clients
// elsewhere.
const findCoordinatorTimeout = 3 * time.Second

// do retries a request until a coordinator responds.
func (c *Client) do(ctx context.Context, req core.Request) (*reply, error) {
	begun := time.Now()
	var lost time.Time // since when no coordinator has been reachable; zero before the first failure
	for {
		leader, changed := c.cfg.Leaders.Leader()
		if leader != "" {
			asked := time.Now()
			req.Waited = asked.Sub(begun)
			re, err := c.ask(ctx, leader, req)
			if err == nil {
				return re, nil
			}
			if peer.CodeOf(err) == codeMalformed {
				return nil, err
			}
			if waited := time.Since(asked); waited > findCoordinatorTimeout { // it was parked there, not lost
				lost = time.Time{}
			}
			// The request may have reached the coordinator, so the next one must expect that it was executed.
			if !peer.NotSent(err) {
				req.Repeat = true
			}
			c.cfg.Log.Debug("retrying group request", "coordinator", leader, "error", err)
		}
		if lost.IsZero() {
			lost = time.Now()
		}
		// Only a Kafka client can look for another coordinator. A command is retried until ctx ends.
		if req.Kafka != nil && time.Since(lost) > findCoordinatorTimeout {
			return nil, fmt.Errorf("group request: no coordinator responded within %s", findCoordinatorTimeout)
		}
		pause := time.NewTimer(retryPause)
		select {
		case <-ctx.Done():
			pause.Stop()
			return nil, fmt.Errorf("group request: outcome unknown: %w", ctx.Err())
		case <-changed:
		case <-pause.C:
		}
		pause.Stop()
	}
}

// ask makes one attempt, and waits until the local view reflects the response. A leader change
// cancels the attempt, in case the old leader is frozen.
func (c *Client) ask(ctx context.Context, leader id.DirectoryID, req core.Request) (*reply, error) {
	call, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	defer func() { cancel(); <-ended }()
	go func() { defer close(ended); c.cancelOnLeaderChange(call, cancel, leader) }()
	var re *reply
	var err error
	if leader == c.cfg.Self && c.cfg.Local != nil {
		re, err = c.cfg.Local.ask(call, req)
	} else {
		re, err = c.call(call, leader, &req)
	}
	switch {
	case err != nil:
		return nil, err
	case re.res != nil:
		return re, c.cfg.Views.WaitIndex(ctx, id.Index(re.res.Index))
	case req.Kafka.Body.Key() == heartbeatKey: // the response implies no metadata change
		return re, nil
	}
	return re, c.cfg.Views.WaitIndex(ctx, re.index)
}

// heartbeatKey is the API key of the classic protocol's Heartbeat.
const heartbeatKey = 12

func (c *Client) call(ctx context.Context, leader id.DirectoryID, req *core.Request) (*reply, error) {
	b, err := encodeRequest(req)
	if err != nil {
		return nil, malformed(err)
	}
	if b, err = c.cfg.Caller.Call(ctx, peer.ToDirectory(leader), Method, b); err != nil {
		return nil, err
	}
	re, err := decodeReply(req, b)
	if err != nil {
		return nil, fmt.Errorf("invalid group response: %w", err)
	}
	return re, nil
}

// cancelOnLeaderChange cancels call when another node becomes leader. It returns when call ends.
func (c *Client) cancelOnLeaderChange(call context.Context, cancel context.CancelFunc, asked id.DirectoryID) {
	for {
		leader, changed := c.cfg.Leaders.Leader()
		if leader != asked && leader != "" {
			cancel()
			return
		}
		select {
		case <-changed:
		case <-call.Done():
			return
		}
	}
}
