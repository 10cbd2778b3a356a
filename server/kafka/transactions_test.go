package kafka

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// initProducer sends InitProducerId for a transactional ID.
func initProducer(c *client, name string) *kmsg.InitProducerIDResponse {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 4, &name, 60_000
	return roundTrip[*kmsg.InitProducerIDResponse](c, req)
}

// A coordinator's stale view may show a completed transaction as open. AddPartitionsToTxn must still
// start the next one.
func TestPartitionsAreAddedToThePresentTransaction(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	p := initProducer(c, "x")
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.Version, add.TransactionalID, add.ProducerID, add.ProducerEpoch = 3, "x", p.ProducerID, p.ProducerEpoch
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	roundTrip[*kmsg.AddPartitionsToTxnResponse](c, add)
	first, _ := f.meta.View().Transaction("x")
	f.meta.racingCommand = func() *statepb.Command { // completes the transaction after the handler has read its view
		f.meta.racingCommand = nil
		command := func(c *statepb.Command) {
			f.meta.mustApply(t, c)
		}
		command(&statepb.Command{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{Id: "x", Producer: p.ProducerID, Epoch: int32(p.ProducerEpoch), Commit: true}}})
		topic, _ := f.meta.View().Topic("t")
		command(&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: []*statepb.WrittenMarkers{{
			Id: "x", Producer: p.ProducerID, Epoch: int32(p.ProducerEpoch), Partitions: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}}}}})
		return nil
	}
	code := roundTrip[*kmsg.AddPartitionsToTxnResponse](c, add).Topics[0].Partitions[0].ErrorCode
	if now, _ := f.meta.View().Transaction("x"); code != 0 || now.Phase != state.Ongoing || now.Began == first.Began {
		t.Errorf("error %d, transaction %s began at %d, the first at %d", code, now, now.Began, first.Began)
	}
}

// The producer ID and epoch must be set together. Otherwise two producers could share an epoch.
func TestInitProducerIDRequiresIDAndEpochTogether(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	c := f.dial(t)
	first := initProducer(c, "x")
	for _, half := range []struct {
		id    int64
		epoch int16
	}{{-1, 0}, {first.ProducerID, -1}} {
		req := kmsg.NewPtrInitProducerIDRequest()
		name := "x"
		req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 4, &name, 60_000, half.id, half.epoch
		if got := roundTrip[*kmsg.InitProducerIDResponse](c, req); got.ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("%+v: %+v", half, got)
		}
	}
	if next := initProducer(c, "x"); next.ProducerEpoch != first.ProducerEpoch+1 {
		t.Errorf("the next process has epoch %d after %d", next.ProducerEpoch, first.ProducerEpoch)
	}
}

// A request can reach the former coordinator after the producer has moved to the new one. The
// producer epoch does not fence it, so it must get NOT_COORDINATOR.
func TestFormerCoordinatorRejectsLateRequests(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	name := "x"
	first := initProducer(c, name)
	again := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &name, TransactionTimeoutMillis: 60_000, ProducerID: first.ProducerID, ProducerEpoch: first.ProducerEpoch}
	p := roundTrip[*kmsg.InitProducerIDResponse](c, again)
	group := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: name, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: "g"}
	if got := roundTrip[*kmsg.AddOffsetsToTxnResponse](c, group); got.ErrorCode != 0 {
		t.Fatal(got.ErrorCode)
	}
	f.meta.mustApply(t, changeController(2))
	partitions := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: name, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	offsets := func(version int16) int16 {
		return roundTrip[*kmsg.TxnOffsetCommitResponse](c, &kmsg.TxnOffsetCommitRequest{Version: version, TransactionalID: name, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			Group: "g", Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}},
		}).Topics[0].Partitions[0].ErrorCode
	}
	end := &kmsg.EndTxnRequest{Version: 4, TransactionalID: name, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true}
	for _, late := range []struct {
		harm string
		code int16
	}{
		{"old offsets are in the next transaction", offsets(4)},
		{"old offsets replace newer ones of their transaction", offsets(5)},
		{"half of the next transaction is committed", roundTrip[*kmsg.EndTxnResponse](c, end).ErrorCode},
		{"a group opens a transaction that nobody ends", roundTrip[*kmsg.AddOffsetsToTxnResponse](c, group).ErrorCode},
		{"a partition opens a transaction that nobody ends", roundTrip[*kmsg.AddPartitionsToTxnResponse](c, partitions).Topics[0].Partitions[0].ErrorCode},
		{"the first transaction of the new epoch is aborted", roundTrip[*kmsg.InitProducerIDResponse](c, again).ErrorCode},
		{"the producer is fenced by itself", initProducer(c, name).ErrorCode},
	} {
		if late.code != kerr.NotCoordinator.Code {
			t.Errorf("%s: code %d", late.harm, late.code)
		}
	}
	if now, _ := f.meta.View().Transaction(name); now.Phase != state.Ongoing || now.Producer.Epoch != p.ProducerEpoch {
		t.Errorf("the transaction of epoch %d is %s, in epoch %d", p.ProducerEpoch, now, now.Producer.Epoch)
	}
}

// A coordinator without a lease aborts pending requests, so that producers find the new one. A slow
// coordinator keeps waiting, since they would only return to it.
func TestCoordinatorWithoutLease(t *testing.T) {
	t.Parallel()
	for name, leaseErr := range map[string]error{"partitioned": errors.New("no lease"), "slow": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := start(t, nil)
			f.raiseLevel(t)
			leaseChecked, ended := make(chan struct{}), make(chan error, 1)
			f.deps.InTouch = func(context.Context) error {
				close(leaseChecked)
				return leaseErr
			}
			f.meta.onPropose = func(ctx context.Context) {
				wait := leaseChecked
				if leaseErr != nil {
					wait = nil
				}
				select {
				case <-wait:
				case <-ctx.Done():
				}
				ended <- context.Cause(ctx)
			}
			initProducer(f.dial(t), "x")
			if why := <-ended; why != leaseErr {
				t.Errorf("the request's wait ended with %v, want %v", why, leaseErr)
			}
		})
	}
}

// Any string works as a transactional ID. Invalid UTF-8 is replaced as in Kafka; clients would retry
// a failure forever.
func TestOddTransactionalIDs(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	for _, name := range []string{"caf\xe9", "a\x00b", "/", "%", strings.Repeat("x", math.MaxInt16)} {
		p := initProducer(c, name)
		add := kmsg.NewPtrAddPartitionsToTxnRequest()
		add.Version, add.TransactionalID, add.ProducerID, add.ProducerEpoch = 3, name, p.ProducerID, p.ProducerEpoch
		add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}
		added := roundTrip[*kmsg.AddPartitionsToTxnResponse](c, add).Topics[0].Partitions[0].ErrorCode
		offsets := kmsg.NewPtrAddOffsetsToTxnRequest()
		offsets.Version, offsets.TransactionalID, offsets.ProducerID, offsets.ProducerEpoch, offsets.Group = 3, name, p.ProducerID, p.ProducerEpoch, "g"
		opened := roundTrip[*kmsg.AddOffsetsToTxnResponse](c, offsets).ErrorCode
		commit := kmsg.NewPtrTxnOffsetCommitRequest()
		commit.Version, commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group, commit.Generation = 3, name, p.ProducerID, p.ProducerEpoch, "g", -1
		commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7, LeaderEpoch: -1}}}}
		staged := roundTrip[*kmsg.TxnOffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode
		describe := kmsg.NewPtrDescribeTransactionsRequest()
		describe.TransactionalIDs = []string{name}
		state := roundTrip[*kmsg.DescribeTransactionsResponse](c, describe).TransactionStates[0].State
		end := kmsg.NewPtrEndTxnRequest()
		end.Version, end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = 3, name, p.ProducerID, p.ProducerEpoch, true
		ended := roundTrip[*kmsg.EndTxnResponse](c, end).ErrorCode
		if p.ErrorCode != 0 || added != 0 || opened != 0 || staged != 0 || state != "Ongoing" || ended != 0 {
			t.Errorf("%.20q: begun %d, partition %d, offsets %d, %d, %s, ended %d", name, p.ErrorCode, added, opened, staged, state, ended)
		}
	}
}

// A Produce must get a retriable error while the previous transaction's markers are pending
// (KIP-890) or there is no Raft leader. INVALID_TXN_STATE would make the client abort.
func TestProduceThatCannotJoinItsTransactionYet(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	p := initProducer(f.dial(t), "x")
	h := record.PlainHeader()
	h.Transactional, h.ProducerID, h.ProducerEpoch = true, p.ProducerID, p.ProducerEpoch+1
	b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Value: []byte("a")}})
	if err != nil {
		t.Fatal(err)
	}
	items := []partition.AppendItem{{Topic: "t", Records: b, Version: 12, TransactionalID: "x"}}
	topic, _ := f.meta.View().Topic("t")
	for _, c := range []*statepb.Command{
		{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{Id: "x", Producer: p.ProducerID, Epoch: int32(p.ProducerEpoch),
			Partitions: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}}},
		{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{Id: "x", Producer: p.ProducerID, Epoch: int32(p.ProducerEpoch), Commit: true, NextEpoch: true}}},
	} {
		f.meta.mustApply(t, c)
	}
	for _, c := range []struct {
		version   int16
		down      error
		wantKnown bool
	}{{12, nil, false}, {12, errors.New("no leader"), false}, {11, errors.New("no leader"), false}, {11, nil, true}} {
		f.meta.mu.Lock()
		f.meta.err = c.down
		f.meta.mu.Unlock()
		canceled, cancel := context.WithCancel(t.Context())
		f.meta.onPropose = func(context.Context) { cancel() } // skips the wait after the proposal
		if got := f.handlers.joinTransaction(canceled, c.version, "x", items); got != c.wantKnown {
			t.Errorf("v%d, proposal error %v: joinTransaction returned %t", c.version, c.down, got)
		}
	}
}

// While a Produce waits to join its transaction, later requests on the connection wait too.
func TestNothingOvertakesAProduceThatWaits(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	proposed, release := make(chan struct{}, 3), make(chan struct{})
	var commands atomic.Int32
	f.meta.onPropose = func(context.Context) {
		if proposed <- struct{}{}; commands.Add(1) == 2 {
			<-release
		}
	}
	c := f.dial(t)
	p := initProducer(c, "x")
	<-proposed
	requests := make([]*kmsg.ProduceRequest, 2)
	for i := range requests {
		h := record.PlainHeader()
		h.Transactional, h.ProducerID, h.ProducerEpoch, h.BaseSequence = true, p.ProducerID, p.ProducerEpoch, int32(i)
		b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Value: []byte{'a' + byte(i)}}})
		if err != nil {
			t.Fatal(err)
		}
		requests[i] = kmsg.NewPtrProduceRequest()
		requests[i].Version, requests[i].TransactionID, requests[i].Acks, requests[i].TimeoutMillis = 12, new("x"), -1, 60_000
		requests[i].Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}
		c.send(requests[i])
	}
	<-proposed
	select {
	case <-proposed:
		t.Error("the second Produce was handled while the first was waiting")
	case <-time.After(100 * time.Millisecond): // gives the second request time to overtake
	}
	close(release)
	for i, req := range requests {
		got := c.receive(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.BaseOffset != int64(i) {
			t.Errorf("Produce %d: error %d, offset %d", i, got.ErrorCode, got.BaseOffset)
		}
	}
}

// Applied is called before Views publishes the entry. A wait that starts in between must see it.
func TestWaitForATransactionSeesTheLastEntry(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	p := initProducer(f.dial(t), "x")
	before := f.meta.View()
	topic, _ := before.Topic("t")
	f.meta.takeChanges()
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{
		Id: "x", Producer: p.ProducerID, Epoch: int32(p.ProducerEpoch), Partitions: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}}})
	after := f.meta.View()
	f.meta.view.Store(before)
	f.Applied(after, f.meta.takeChanges())
	if !f.handlers.awaitTransaction(t.Context(), "x", 0, func(t *state.Transaction) bool { return t.Phase == state.Ongoing }) {
		t.Error("the wait missed an applied entry")
	}
}

// A lagging leader catches up with the metadata log before it rejects an unknown transactional ID,
// because that error is fatal to the producer.
func TestUnknownTransactionalIDForcesReadBarrier(t *testing.T) {
	f := start(t, nil)
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	h := record.PlainHeader()
	h.Transactional, h.ProducerID, h.ProducerEpoch = true, 7, 0
	b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Value: []byte("a")}})
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []int16{3, 11, 12} {
		before := f.meta.View().Index()
		f.handlers.joinTransaction(t.Context(), version, "x", []partition.AppendItem{{Topic: "t", Records: b, Version: version, TransactionalID: "x"}})
		if f.meta.View().Index() == before {
			t.Errorf("v%d was validated against the local view without a read barrier", version)
		}
	}
}

// The ListTransactions pattern is not run on unauthorized IDs, which its timing could reveal.
func TestHiddenTransactionsAreNotMatched(t *testing.T) {
	f := startWithACLs(t)
	f.raiseLevel(t)
	c, long := f.dial(t), strings.Repeat("a", 32_000)
	for _, name := range []string{long + "1", long + "2", long + "3", "seen"} {
		init := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &name, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
		if got := askAs[*kmsg.InitProducerIDResponse](t, f, acl.Client{Principal: "User:root"}, init); got.ErrorCode != 0 {
			t.Fatal(got.ErrorCode)
		}
	}
	f.grant(t, permission{acl.Describe, acl.TransactionalID, "seen"})
	for _, pattern := range []string{"", "seen|" + strings.Repeat(".*a.{1000}", 25)} {
		got := roundTrip[*kmsg.ListTransactionsResponse](c, &kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: &pattern})
		if got.ErrorCode != 0 || len(got.TransactionStates) != 1 || got.TransactionStates[0].TransactionalID != "seen" {
			t.Errorf("%.20q: error %d, %d ids", pattern, got.ErrorCode, len(got.TransactionStates))
		}
	}
}

// Only one pattern search runs at a time, since each can take seconds of CPU and much memory.
func TestTransactionSearchesAreSerialized(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		answered := func(pattern string) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := f.Ask(ctx, annAtHost1, "cli", &kmsg.ListTransactionsRequest{Version: 2, TransactionalIDPattern: &pattern})
			return err == nil
		}
		if !answered("(") || !answered("a") {
			t.Fatal("a finished search did not release the semaphore")
		}
		f.handlers.searching <- struct{}{}
		if search, list := answered("a"), answered(""); search || !list {
			t.Errorf("during a search: another search completed: %t, a plain listing completed: %t", search, list)
		}
	})
}
