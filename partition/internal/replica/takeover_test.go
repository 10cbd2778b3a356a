package replica

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestSourcesOfTheFinalFetch(t *testing.T) {
	elect := func(epoch id.LeaderEpoch, isr ...id.BrokerID) func(*fixture) {
		return func(x *fixture) { x.changeRow(ledBy(1, epoch, isr...)) }
	}
	declineAndWin := func(epoch id.LeaderEpoch) func(*fixture) {
		return func(x *fixture) {
			x.lead.decline(declinedElection{6, 3})
			x.update(ledBy(1, 6, 1, 2, 3))
			elect(epoch, 1, 2, 3)(x)
		}
	}
	const none = "{[] false}"
	observe := func(x *fixture) string { return fmt.Sprint(x.set.Sources(x.Replica, x.Row())) }
	runScenariosFrom(t, newFollower, observe, []scenario[string]{
		{"it succeeds its leader", elect(6, 3, 2, 1), "{[2 3] true}"},
		{"another broker does", func(x *fixture) { x.changeRow(ledBy(3, 6, 1, 2, 3)) }, none},
		{"it has missed an epoch", elect(7, 1, 2, 3), "{[2 3] true}"},
		{"the predecessor has left the ISR", elect(6, 1, 3), "{[2 3] false}"},
		{"it is fenced", func(x *fixture) {
			x.fenceBroker(2, false)
			elect(6, 1, 3)(x)
		}, "{[2 3] false}"},
		{"it succeeds itself", func(x *fixture) {
			x.leadIn(6)
			elect(7, 1, 2, 3)(x)
		}, none},
		{"it has declined, and found no other leader", declineAndWin(7), none},
		{"it has handed the partition back", declineAndWin(8), "{[3 2] true}"},
	})
}

// Broker 1 succeeds broker 2. Broker 3 always responds, and has no records.
func TestWhomASuccessorWaitsFor(t *testing.T) {
	responds := func(*fixture, int) error { return nil }
	silent := func(*fixture, int) error { return errcode.ErrNoResponse }
	silentUntil := func(last int, event func(*fixture)) func(*fixture, int) error {
		return func(x *fixture, call int) error {
			if call == last {
				event(x)
			}
			return errcode.ErrNoResponse
		}
	}
	fence := func(x *fixture) { x.fenceBroker(2, false) }
	for name, c := range map[string]struct {
		planned, fenced, settles bool
		predecessor              func(x *fixture, call int) error
		want                     string // the brokers called; "f" marks a request for acknowledged records only
	}{
		"the predecessor settles the fetch":  {planned: true, settles: true, predecessor: responds, want: "2"},
		"it does so while fenced":            {fenced: true, settles: true, predecessor: responds, want: "2f"},
		"it responds, but never led":         {planned: true, predecessor: responds, want: "2 3"},
		"it has exited":                      {planned: true, predecessor: func(*fixture, int) error { return errPeer }, want: "2 3"},
		"it is fenced and silent":            {fenced: true, predecessor: silent, want: "2f 3"},
		"it is silent, and has left the ISR": {predecessor: silent, want: "2 3"},
		"it is silent until its fence":       {planned: true, predecessor: silentUntil(2, fence), want: "2 2 2f 3"},
		"it is silent and never fenced":      {planned: true, predecessor: silent, want: "2 2 2 3"},
		"it is silent until another election": {planned: true, want: "2", predecessor: silentUntil(1, func(x *fixture) {
			x.changeRow(ledBy(3, 7, 1, 2, 3))
		})},
		"it is silent for a while": {planned: true, settles: true, want: "2 2", predecessor: func(x *fixture, call int) error {
			if call == 1 {
				return errcode.ErrNoResponse
			}
			return nil
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newFollower(t)
			x.changeRow(ledBy(1, 6, 1, 2, 3))
			if c.fenced {
				fence(x)
			}
			var called []string
			x.env.CallOrRelay = func(_ context.Context, to id.BrokerID, _ string, payload []byte) ([]byte, error) {
				req, err := peerwire.ReadRequest(payload)
				x.must(err)
				called = append(called, fmt.Sprint(int(to))+map[bool]string{true: "f"}[req.AcknowledgedOnly])
				var res peerwire.Response
				if to == 2 {
					x.clock.boot += env.PeerTimeout
					err = c.predecessor(x, len(called))
				}
				if c.settles {
					res.Settled = []state.TopicIDPartition{x.Key()}
				}
				return res.Message().AppendTo(nil), err
			}
			x.set.FinalFetch(t.Context(), Sources{[]id.BrokerID{2, 3}, c.planned}, Elections{x.Replica: 6}, func([]*Replica) {})
			if got := strings.Join(called, " "); got != c.want {
				t.Errorf("%s: called %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestReplicaThatHasDeclinedAsksNoOtherSource(t *testing.T) {
	x := newFollower(t)
	x.freeBytes = 1
	calls := 0
	x.env.CallOrRelay = func(context.Context, id.BrokerID, string, []byte) ([]byte, error) {
		calls++
		part := replication.NewResponse(x.Key())
		part.Records = x.batches(5, 4, 5)
		return (&peerwire.Response{Partitions: []replication.Response{part}}).Message().AppendTo(nil), nil
	}
	x.set.FinalFetch(t.Context(), Sources{Brokers: []id.BrokerID{3, 2}}, Elections{x.Replica: 7}, func([]*Replica) {})
	if want := (declinedElection{7, 3}); calls != 1 || *x.lead.declined != want {
		t.Errorf("declined %v after %d calls, want %v after one", *x.lead.declined, calls, want)
	}
}

func TestSuccessorStoresTheFinalRecordsOrDeclines(t *testing.T) {
	type result struct {
		end      id.Offset
		declined bool
	}
	observe := func(x *fixture) result {
		x.appendFinal(x.store.log, replication.EpochEnd{Epoch: 3, End: 4}, x.batches(5, 4, 6), declinedElection{6, 2})
		return result{x.store.log.LogEnd(), x.lead.declined.is(6)}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"they are stored", nothing, result{6, false}},
		{"the regular fetcher was quicker", func(x *fixture) { x.write(5, 5) }, result{5, false}},
		{"the disk is full", func(x *fixture) { x.freeBytes = 1 }, result{4, true}},
		{"the write fails", func(x *fixture) { x.failOn(vfs.OpWriteAt, ".log") }, result{4, true}},
	})
}

func TestFinalFetchIsRepeatedWhileAnyLogGrows(t *testing.T) {
	x := newFollower(t)
	second := x.openPartition("t", testTopic, 1)
	second.Update(x.state.View(), &state.Partition{Leader: 2, LeaderEpoch: 5, Epoch: 1}, second.Config(), false)
	x.env.CallOrRelay = func(context.Context, id.BrokerID, string, []byte) ([]byte, error) {
		grows := replication.NewResponse(x.Key())
		if end := x.store.log.LogEnd(); end < 6 {
			grows.Records = x.batches(5, end, end+1)
		}
		res := peerwire.Response{Partitions: []replication.Response{grows, replication.NewResponse(second.Key())}}
		return res.Message().AppendTo(nil), nil
	}
	x.set.FinalFetch(t.Context(), Sources{Brokers: []id.BrokerID{2}}, Elections{x.Replica: 6, second: 6}, func([]*Replica) {})
	if end := x.store.log.LogEnd(); end != 6 {
		t.Errorf("the log ends at %d, want 6", end)
	}
}

func TestSuccessorReceivesItsPredecessorsLastRecords(t *testing.T) {
	predecessor := newLeaderWithRecords(t)
	predecessor.must(predecessor.produceOne(1))
	x := newFollower(t)
	x.env.CallOrRelay = func(_ context.Context, _ id.BrokerID, _ string, payload []byte) ([]byte, error) {
		req, err := peerwire.ReadRequest(payload)
		x.must(err)
		var res peerwire.Response
		for _, pos := range req.Positions {
			part := replication.NewResponse(pos.Key)
			part.Records, _ = predecessor.ReadFinal(pos, 1<<20, req.AcknowledgedOnly)
			res.Partitions = append(res.Partitions, part)
		}
		return res.Message().AppendTo(nil), nil
	}
	x.set.FinalFetch(t.Context(), Sources{Brokers: []id.BrokerID{2}}, Elections{x.Replica: 6}, func([]*Replica) {})
	late := predecessor.produceOne(1)
	if end := x.store.log.LogEnd(); end != 5 || late != errcode.ErrNotLeader {
		t.Errorf("the log ends at %d, and a later write got %v; want 5 and %v", end, late, errcode.ErrNotLeader)
	}
}
