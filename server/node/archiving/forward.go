package archiving

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	electionWait = 10 * time.Second
	retryPause   = 100 * time.Millisecond
	replyGrace   = 2 * time.Second // lets the leader report its own timeout, which names the cause
)

type actionCall struct {
	Action  backupapi.Action
	Request backupapi.Request
	Author  *statepb.Author
}

type actionReply struct {
	Response    *backupapi.Response
	Error       string
	Unavailable bool
}

// Do is a backupapi.Handler that forwards to the Raft leader.
func (s *Service) Do(ctx context.Context, action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	if err := s.Usable(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, backupapi.Timeout+replyGrace)
	defer cancel()
	for began := time.Now(); ; {
		resp, err := s.callLeader(ctx, actionCall{action, req, author.Describe(ctx)})
		if !errors.Is(err, backupapi.ErrUnavailable) || time.Since(began) > electionWait || !clock.Sleep(ctx, retryPause) {
			return resp, err
		}
	}
}

// callLeader abandons the call when the leader changes, so that a frozen node does not hold it.
func (s *Service) callLeader(ctx context.Context, call actionCall) (*backupapi.Response, error) {
	payload, err := json.Marshal(call)
	if err != nil {
		return nil, err
	}
	leader := s.Raft.Leader().ID
	if leader == "" {
		return nil, backupapi.ErrUnavailable
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for clock.Sleep(ctx, retryPause) {
			if s.Raft.Leader().ID != leader {
				cancel()
			}
		}
	}()
	var reply actionReply
	b, err := s.Cluster.CallBulk(ctx, peer.ToDirectory(leader), methodAction, payload)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", backupapi.ErrUnavailable, err)
	case reply.Unavailable:
		return nil, backupapi.ErrUnavailable
	case reply.Error != "":
		return nil, errors.New(reply.Error)
	}
	return reply.Response, nil
}

func (s *Service) handleAction(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var call actionCall
	if err := json.Unmarshal(payload, &call); err != nil {
		return nil, err
	}
	if s.archive == nil {
		return json.Marshal(actionReply{Error: "on the controller, " + backupapi.ErrNotConfigured.Error()})
	}
	ctx, cancel := context.WithTimeout(ctx, backupapi.Timeout)
	defer cancel()
	resp, err := s.archive.Handle(author.WithKnown(ctx, call.Author), call.Action, call.Request)
	if err != nil {
		return json.Marshal(actionReply{Error: err.Error(), Unavailable: errors.Is(err, backupapi.ErrUnavailable)})
	}
	if call.Action == backupapi.List {
		resp.Status = new(s.Status())
	}
	return json.Marshal(actionReply{Response: resp})
}
