package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

func TestHeartbeatKeepsItsConnectionDuringOtherRequests(t *testing.T) {
	withSlowDials(t, func(t *testing.T, p pair) {
		rafttest.Must(t, <-p.append(message(1, 0, 0)))
		next(p.b) // the heartbeat, to which the transport has already responded

		p.append(message(1, 7, 1))
		pending := next(p.b)
		began := time.Now()
		rafttest.Must(t, <-p.append(message(1, 0, 0)))
		if took := time.Since(began); took >= slowDial {
			t.Errorf("the heartbeat took %v, so it waited for a new connection", took)
		}
		pending.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
	})
}
