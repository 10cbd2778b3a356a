package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A pipeline takes the pooled connection, and a leadership transfer has no time to dial on a slow link.
func TestTransferFindsAnIdleConnection(t *testing.T) {
	withSlowDials(t, func(t *testing.T, p pair) {
		done := p.append(message(1, 7, 1))
		new(next(p.b)).Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		rafttest.Must(t, <-done)
		pipeline, err := p.a.AppendEntriesPipeline("b", "b")
		rafttest.Must(t, err)
		defer func() { rafttest.Must(t, pipeline.Close()) }()
		next(p.b) // the heartbeat that asks for a stream
		time.Sleep(2 * slowDial)

		began := time.Now()
		go p.a.TimeoutNow("b", "b", p.a.electionOrder(), new(raft.TimeoutNowResponse))
		r := next(p.b)
		if _, ok := r.Command.(*raft.TimeoutNowRequest); !ok || time.Since(began) > 0 {
			t.Errorf("Raft received %T after %v", r.Command, time.Since(began))
		}
		r.Respond(new(raft.TimeoutNowResponse), nil)
	})
}
