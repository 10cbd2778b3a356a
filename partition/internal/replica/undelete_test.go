package replica

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// keepMarker commits a transaction while topic t is deleted, and then undeletes the topic. The
// transaction has producer epoch 2, and its marker is kept for the leader epoch that is returned.
func (x *fixture) keepMarker() (state.ProducerEpoch, id.LeaderEpoch) {
	p := x.nextProducer(x.nextProducer(x.nextProducer(noProducer)))
	x.beginTransaction(p)
	x.setTopicConfig("file.delete.delay.ms", "60000")
	x.deleteTopic()
	x.commitTransaction(p)
	x.apply(&statepb.Command_UndeleteTopic{UndeleteTopic: &statepb.UndeleteTopic{TopicId: testTopic[:]}})
	return p, x.state.View().KeptMarkers(x.Key())[0].LeaderEpoch
}

func TestKeptMarkerEndsOnlyItsOwnTransaction(t *testing.T) {
	for _, c := range []struct {
		name string
		// How the open transaction differs from the kept marker:
		producer      int64
		producerEpoch int16
		leaderEpoch   id.LeaderEpoch
		want          bool
	}{
		{"its transaction", 0, 0, 0, true},
		{"the marker bumped the producer epoch", 0, -1, 0, true},
		{"an earlier transaction", 0, -2, 0, false},
		{"a later producer epoch", 0, 1, 0, false},
		{"another producer", 1, 0, 0, false},
		{"a transaction that began after the undelete", 0, 0, 1, false},
	} {
		x := newFixture(t)
		p, epoch := x.keepMarker()
		writer := state.ProducerEpoch{ID: p.ID + c.producer, Epoch: p.Epoch + c.producerEpoch}
		x.openTransaction(writer, epoch+c.leaderEpoch)
		var want []log.Marker
		if c.want {
			want = []log.Marker{{ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: true}}
		}
		if got := x.Meta.keptMarkers(x.state.View(), x.store.log); !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", c.name, got, want)
		}
	}
}

func TestKeptMarkerDoesNotEndATransactionOfUnknownAge(t *testing.T) {
	x := newFixture(t)
	p, epoch := x.keepMarker()
	x.openTransaction(p, epoch+1)
	producers, err := x.store.log.Producers().EncodeAt(1, new(log.ProducerScan))
	x.must(err)
	x.must(x.reset(x.store.log, 1)) // like a new replica of a tiered partition
	x.must(x.store.log.Producers().Seed(1, producers, 0))
	open := x.store.log.Producers().OpenTransactions()
	if got := x.Meta.keptMarkers(x.state.View(), x.store.log); len(open) != 1 || got != nil {
		t.Errorf("got %+v for the transactions %+v, want no marker for one", got, open)
	}
}

func TestKeptMarkerPrecedesNewRecordsAndCopies(t *testing.T) {
	type result struct{ append, copy error }
	var p state.ProducerEpoch
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		var epoch id.LeaderEpoch
		p, epoch = x.keepMarker()
		x.openTransaction(p, epoch)
		x.leadIn(epoch + 1)
		x.beginTransaction(p)
		return x
	}
	observe := func(x *fixture) result {
		return result{x.checkBatchOf(p), sentinel(x.Transactions.checkKeptMarkers(x.state.View()))}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it is missing", nothing, result{errcode.ErrNotLeader, errcode.ErrOffsetNotAvailable}},
		{"it is written", func(x *fixture) {
			_, err := x.Transactions.AppendMarkers(func(*state.View, *log.Log) []log.Marker { return nil })
			x.must(err)
		}, result{}},
		{"a mirror's leader writes none", (*fixture).mirror, result{errcode.ErrInvalidProducerEpoch, nil}},
	})
}
