package control

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// announce makes a broker the controller of a term. The node learns of it through deliver.
func (r *fixture) announce(b id.BrokerID, term id.Term, deliver func(*state.View)) {
	data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{{
		Version: state.CommandVersion, Level: 1,
		Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: int32(b)}},
	}}})
	if err != nil {
		r.t.Fatal(err)
	}
	r.n++
	r.v = r.st.Apply(id.Index(r.n), term, data).View
	deliver(r.v)
}

// Brokers 0 to 2 are running but silent when the controller of term 9 starts.
func TestOnlyAKnownPredecessorIsFencedEarly(t *testing.T) {
	type announcement struct {
		broker   id.BrokerID
		term     id.Term
		snapshot bool
	}
	for _, c := range []struct {
		name    string
		history []announcement
		want    []id.BrokerID
	}{
		{"the first controller", []announcement{{1, 9, false}}, nil},
		{"a failover", []announcement{{0, 7, false}, {2, 8, false}, {1, 9, false}}, []id.BrokerID{2}},
		{"a failover from broker 0", []announcement{{0, 8, false}, {1, 9, false}}, []id.BrokerID{0}},
		{"a re-election", []announcement{{2, 7, false}, {1, 8, false}, {1, 9, false}}, nil},
		{"a snapshot names the predecessor", []announcement{{0, 7, false}, {2, 8, true}, {1, 9, false}}, []id.BrokerID{2}},
		{"a snapshot may have skipped it", []announcement{{2, 7, false}, {1, 9, true}}, nil},
		{"the latest announcement is of another term", []announcement{{2, 7, false}, {0, 8, false}}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(t, 2)
			r.stop()
			r.register(0)
			r.voters = nil
			for _, a := range c.history {
				deliver := func(v *state.View) { r.c.Applied(v, nil) }
				if a.snapshot {
					deliver = r.c.Reset
				}
				r.announce(a.broker, a.term, deliver)
				r.c.Applied(r.v, nil) // later entries of the term change nothing
			}
			r.term = 9
			go r.c.Run(t.Context(), r.term)
			time.Sleep(lease.FenceAfter - time.Millisecond)
			isLive := func(b id.BrokerID) bool { return r.liveness(b) == state.Live }
			fenced := slices.DeleteFunc([]id.BrokerID{0, 1, 2}, isLive)
			if !slices.Equal(fenced, c.want) {
				t.Errorf("%s: brokers %v are fenced within the session timeout, want %v", c.name, fenced, c.want)
			}
		})
	}
}
