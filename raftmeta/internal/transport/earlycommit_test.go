package transport

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

var eighth = recovery.EntryID{Index: 8, Term: 1}

func anyFollower(id.DirectoryID) bool { return true }

// configure gives node a a configuration, and a pipeline to each follower in replicating.
func (p pair) configure(voters, nonvoters, replicating string) {
	p.leader.servers = nil
	for _, name := range voters {
		p.leader.servers = append(p.leader.servers, raft.Server{ID: raft.ServerID(name), Suffrage: raft.Voter})
	}
	for _, name := range nonvoters {
		p.leader.servers = append(p.leader.servers, raft.Server{ID: raft.ServerID(name), Suffrage: raft.Nonvoter})
	}
	clear(p.a.pipelines)
	for _, name := range replicating {
		p.a.pipelines[raft.ServerID(name)] = new(pipeline)
	}
}

func TestEarlyCommitNeedsAMajorityOfTwo(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		for _, tc := range []struct {
			voters, nonvoters, replicating string
			want                           bool
		}{
			{"ab", "", "b", false},
			{"abc", "", "bc", true},
			{"abc", "de", "bc", true},
			{"a", "b", "b", false},
			{"abcd", "", "bcd", false},
			{"bc", "a", "bc", false}, // the leader is being demoted
			{"abc", "", "b", false},
		} {
			p.configure(tc.voters, tc.nonvoters, tc.replicating)
			got := p.a.AllowEarlyCommit(eighth, anyFollower)
			if got != tc.want {
				t.Errorf("%+v: got %t", tc, got)
			}
		}
	})
}

func TestNoEarlyCommitAheadOfAMoreDistantMember(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		const ms = time.Millisecond
		p.configure("abc", "d", "bcd")
		for _, tc := range []struct {
			b, c, d time.Duration
			want    []raft.ServerID
		}{
			{20 * ms, 21 * ms, 0, []raft.ServerID{"b", "c"}},
			{20 * ms, 22 * ms, 0, []raft.ServerID{"c"}},
			{20 * ms, 20 * ms, 22 * ms, nil},
			{2 * ms, 2 * ms, 2 * ms, []raft.ServerID{"b", "c"}},
		} {
			for range roundTripSamples {
				p.a.roundTrips.observe("b", tc.b)
				p.a.roundTrips.observe("c", tc.c)
				p.a.roundTrips.observe("d", tc.d)
			}
			p.a.roundTrips.observe("c", time.Second) // one late response changes nothing
			p.a.AllowEarlyCommit(eighth, anyFollower)
			if got := p.a.allowed.Load().waiting; !slices.Equal(got, tc.want) {
				t.Errorf("%+v: got %v", tc, got)
			}
		}
	})
}

func TestEarlyCommitIsOfferedOnlyWithItsEntry(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		if p.a.offerEarlyCommit("b", message(1, 7, 1)) != nil {
			t.Error("it was offered before it was allowed")
		}
		p.configure("abc", "d", "bcd")
		p.a.AllowEarlyCommit(eighth, func(d id.DirectoryID) bool { return d != "c" })
		for name, tc := range map[string]struct {
			to raft.ServerID
			q  *raft.AppendEntriesRequest
		}{
			"a voter that is not waiting": {"c", message(1, 7, 1)},
			"a non-voter":                 {"d", message(1, 7, 1)},
			"an earlier entry":            {"b", message(1, 6, 1)},
			"a later entry":               {"b", message(1, 7, 2)},
			"another term":                {"b", message(2, 7, 1)},
			"no entry":                    {"b", message(1, 8, 0)},
		} {
			notification := p.a.offerEarlyCommit(tc.to, tc.q)
			if notification != nil || p.a.EarlyCommitted().Index != 0 {
				t.Errorf("%s: it was offered", name)
			}
		}
		notification := p.a.offerEarlyCommit("b", message(1, 5, 3))
		if !reflect.DeepEqual(notification, p.a.commitNotification(eighth)) || p.a.EarlyCommitted() != eighth {
			t.Errorf("offered %+v; reads wait for %v", notification, p.a.EarlyCommitted())
		}
	})
}

func TestEarlyCommitReplacesTheNotificationWhileThePipelineIsOpen(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		b := newPipeline(new(fakePipeline), anyTerm)
		defer func() { rafttest.Must(t, b.Close()) }()
		b.offerCommit = func(*raft.AppendEntriesRequest) *raft.AppendEntriesRequest { return p.a.commitNotification(eighth) }
		_, err := b.AppendEntries(message(1, 7, 1), new(raft.AppendEntriesResponse))
		rafttest.Must(t, err)
		notified := func(e recovery.EntryID) bool {
			p.a.NotifyCommit(e)
			p.a.NotifyCommitTo(e, "b")
			r := next(p.b)
			if r.Command != nil {
				r.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
			}
			return r.Command != nil
		}
		p.a.pipelines["b"] = b
		if notified(eighth) {
			t.Error("the follower was notified twice")
		}
		delete(p.a.pipelines, "b")
		if !notified(eighth) {
			t.Error("the follower was not notified after its pipeline broke")
		}
		p.a.pipelines["b"] = b
		if !notified(recovery.EntryID{Index: 9, Term: 1}) {
			t.Error("the follower was not notified of the next entry")
		}
	})
}
