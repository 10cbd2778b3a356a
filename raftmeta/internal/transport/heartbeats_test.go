package transport

import (
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// slowDialLayer is a link on which only new connections take time.
type slowDialLayer struct{ pipeLayer }

const slowDial = 500 * time.Millisecond

func (l slowDialLayer) Dial(a raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	time.Sleep(slowDial)
	return l.pipeLayer.Dial(a, timeout)
}

func TestHeartbeatKeepsItsConnectionDuringOtherRequests(t *testing.T) {
	for name, send := range map[string]func(pair){
		"entries": func(p pair) { p.append(message(1, 7, 1)) },
		"commit notification": func(p pair) {
			follower := raft.Server{ID: "b", Address: "b"}
			p.a.pusher.push(recovery.EntryID{Index: 7, Term: 1}, []raft.Server{follower})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ab, ba := make(chan net.Conn), make(chan net.Conn)
				p := pair{leader: newFakeRaft(), follower: newFakeRaft()}
				p.follower.following.Store(true)
				p.a = p.leader.transport(t, "a", slowDialLayer{pipeLayer{ba, ab, make(chan struct{})}})
				p.b = p.follower.transport(t, "b", pipeLayer{ab, ba, make(chan struct{})})
				p.b.Serve()

				rafttest.Must(t, <-p.append(message(1, 0, 0)))
				next(p.b) // the heartbeat, to which the transport has already responded

				send(p)
				pending := next(p.b)
				began := time.Now()
				rafttest.Must(t, <-p.append(message(1, 0, 0)))
				if took := time.Since(began); took >= slowDial {
					t.Errorf("the heartbeat took %v, so it waited for a new connection", took)
				}
				pending.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
			})
		})
	}
}
