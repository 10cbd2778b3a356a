package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

var accepted = &raft.AppendEntriesResponse{Term: 1, Success: true}

// transfer starts a TimeoutNow from a to b, and returns a channel for its error.
func (p pair) transfer() <-chan error {
	done := make(chan error, 1)
	go func() { done <- p.a.TimeoutNow("b", "b", p.a.electionOrder(), new(raft.TimeoutNowResponse)) }()
	return done
}

// expectTransfer responds to the next request, which must be a TimeoutNow that arrives after a given time.
func (p pair) expectTransfer(t *testing.T, done <-chan error, after time.Duration) {
	t.Helper()
	began := time.Now()
	r := next(p.b)
	if _, ok := r.Command.(*raft.TimeoutNowRequest); !ok {
		t.Fatalf("Raft received %T", r.Command)
	}
	if took := time.Since(began); took != after {
		t.Errorf("TimeoutNow arrived after %v, want %v", took, after)
	}
	r.Respond(new(raft.TimeoutNowResponse), nil)
	rafttest.Must(t, <-done)
}

func TestTransferUsesTheConnectionOfANotification(t *testing.T) {
	withSlowDials(t, func(t *testing.T, p pair) {
		p.notify(7)
		first := next(p.b)
		done := p.transfer()
		time.Sleep(100 * time.Millisecond)
		p.notify(8) // it must not take the connection first
		first.Respond(accepted, nil)
		p.expectTransfer(t, done, 0)

		second := next(p.b)
		if q, ok := second.Command.(*raft.AppendEntriesRequest); !ok || q.LeaderCommitIndex != 8 {
			t.Fatalf("after the transfer, Raft received %+v", second.Command)
		}
		second.Respond(accepted, nil)
	})
}

func TestTransferDialsIfANotificationGetsNoResponse(t *testing.T) {
	withSlowDials(t, func(t *testing.T, p pair) {
		p.notify(7)
		stuck := next(p.b)
		p.expectTransfer(t, p.transfer(), p.a.opts.HeartbeatTimeout/2+slowDial)
		stuck.Respond(accepted, nil)
	})
}

func TestTransferWithoutNotificationsDoesNotWait(t *testing.T) {
	withSlowDials(t, func(t *testing.T, p pair) {
		p.expectTransfer(t, p.transfer(), slowDial)
	})
}
