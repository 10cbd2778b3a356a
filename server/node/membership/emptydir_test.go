package membership

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

// A restarted voter may hold the caller's registration in entries that it has not applied yet.
func TestVoterCallsNoNodeNewUntilItHasCaughtUp(t *testing.T) {
	unstarted, err := raftmeta.New(raftmeta.Config{Dir: "raft", ID: "voter", Stream: struct{ raft.StreamLayer }{}, Peers: struct{ raftmeta.Peers }{}})
	if err != nil {
		t.Fatal(err)
	}
	caughtUp := lifecycle.New(false, true)
	close(caughtUp.Registered)
	for name, c := range map[string]struct {
		life *lifecycle.State
		want byte
	}{
		"restarted":                     {lifecycle.New(false, true), notYet},
		"restarted before registration": {lifecycle.New(false, false), notYet},
		"new":                           {lifecycle.New(true, false), knowsNot},
		"caught up":                     {caughtUp, knowsNot},
	} {
		mm := &Manager{Raft: unstarted, Life: c.life}
		got, err := mm.handleKnows(t.Context(), peer.Peer{}, nil)
		if err != nil || string(got) != string(c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
