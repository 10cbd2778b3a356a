package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// transactor sends the requests of one transactional producer. The fixture has the topic t with one partition.
type transactor struct {
	t        *testing.T
	f        *fixture
	name     string
	producer int64
	epoch    int16
}

func newTransactor(t *testing.T, f *fixture, name string) *transactor {
	p := &transactor{t: t, f: f, name: name, producer: -1, epoch: -1}
	resp := p.initialize(4, time.Minute)
	if resp.ErrorCode != 0 {
		t.Fatal(kerr.ErrorForCode(resp.ErrorCode))
	}
	p.producer, p.epoch = resp.ProducerID, resp.ProducerEpoch
	return p
}

func (p *transactor) initialize(version int16, timeout time.Duration) *kmsg.InitProducerIDResponse {
	return askAs[*kmsg.InitProducerIDResponse](p.t, p.f, annAtHost1, &kmsg.InitProducerIDRequest{
		Version: version, TransactionalID: &p.name, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: p.producer, ProducerEpoch: p.epoch,
	})
}

func (p *transactor) add(version int16, topic string, partitions ...int32) (codes []int16) {
	resp := askAs[*kmsg.AddPartitionsToTxnResponse](p.t, p.f, annAtHost1, &kmsg.AddPartitionsToTxnRequest{
		Version: version, TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}},
	})
	for _, partition := range resp.Topics[0].Partitions {
		codes = append(codes, partition.ErrorCode)
	}
	return codes
}

func (p *transactor) addGroup(version int16, group string) int16 {
	return askAs[*kmsg.AddOffsetsToTxnResponse](p.t, p.f, annAtHost1, &kmsg.AddOffsetsToTxnRequest{
		Version: version, TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group,
	}).ErrorCode
}

func (p *transactor) stage(version int16, group string, offset kmsg.TxnOffsetCommitRequestTopicPartition) int16 {
	return askAs[*kmsg.TxnOffsetCommitResponse](p.t, p.f, annAtHost1, &kmsg.TxnOffsetCommitRequest{
		Version: version, TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{offset}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (p *transactor) commit(version int16) *kmsg.EndTxnResponse {
	return askAs[*kmsg.EndTxnResponse](p.t, p.f, annAtHost1, &kmsg.EndTxnRequest{
		Version: version, TransactionalID: p.name, ProducerID: p.producer, ProducerEpoch: p.epoch, Commit: true,
	})
}

func (p *transactor) row() *state.Transaction {
	row, _ := p.f.meta.View().Transaction(p.name)
	return row
}

// reportMarkers plays the partition leaders, and notifies the requests that wait.
func (p *transactor) reportMarkers() {
	row := p.row()
	written := &statepb.WrittenMarkers{Id: p.name, Producer: row.Marker.ID, Epoch: int32(row.Marker.Epoch)}
	for _, tp := range row.Partitions {
		written.Partitions = append(written.Partitions, &statepb.TopicPartitions{TopicId: tp.TopicID[:], Partitions: tp.Partitions})
	}
	p.f.meta.mustApply(p.t, &statepb.Command{Body: &statepb.Command_MarkersWritten{
		MarkersWritten: &statepb.MarkersWritten{Transactions: []*statepb.WrittenMarkers{written}},
	}})
	p.f.Applied(p.f.meta.View(), p.f.meta.takeChanges())
}

func wantTxnCode(t *testing.T, what string, got int16, want error) {
	t.Helper()
	if kerr.ErrorForCode(got) != want {
		t.Errorf("%s: %v, want %v", what, kerr.ErrorForCode(got), want)
	}
}

// KIP-588 names the version in which each API learned PRODUCER_FENCED.
func TestFencedProducerGetsTheErrorThatItsVersionKnows(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		fenced := newTransactor(t, f, "x")
		newTransactor(t, f, "x")
		for api, c := range map[string]struct {
			since int16
			send  func(version int16) int16
		}{
			"InitProducerId":     {4, func(v int16) int16 { return fenced.initialize(v, time.Minute).ErrorCode }},
			"AddPartitionsToTxn": {2, func(v int16) int16 { return fenced.add(v, "t", 0)[0] }},
			"AddOffsetsToTxn":    {2, func(v int16) int16 { return fenced.addGroup(v, "g") }},
			"EndTxn":             {2, func(v int16) int16 { return fenced.commit(v).ErrorCode }},
		} {
			wantTxnCode(t, api, c.send(c.since-1), kerr.InvalidProducerEpoch)
			wantTxnCode(t, api, c.send(c.since), kerr.ProducerFenced)
		}
		wantTxnCode(t, "TxnOffsetCommit", fenced.stage(5, "g", kmsg.TxnOffsetCommitRequestTopicPartition{}), kerr.InvalidProducerEpoch)
	})
}

func TestInitProducerIDValidatesItsFields(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		const longest = 15 * time.Minute // transaction.max.timeout.ms
		p := &transactor{t: t, f: f, name: "x", producer: -1, epoch: -1}
		wantTxnCode(t, "no timeout", p.initialize(4, 0).ErrorCode, kerr.InvalidTransactionTimeout)
		wantTxnCode(t, "too long", p.initialize(4, longest+time.Millisecond).ErrorCode, kerr.InvalidTransactionTimeout)
		wantTxnCode(t, "the longest", p.initialize(4, longest).ErrorCode, nil)
		p.epoch = 0
		wantTxnCode(t, "only an epoch", p.initialize(3, longest).ErrorCode, kerr.InvalidRequest)
		p.name, p.epoch = "", -1
		wantTxnCode(t, "an empty ID", p.initialize(4, longest).ErrorCode, kerr.InvalidRequest)
	})
}

func TestTransactionWithoutAQuorumGetsARetriableError(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		p := newTransactor(t, f, "x")
		f.meta.err = errors.New("no leader")
		wantTxnCode(t, "InitProducerId", p.initialize(4, time.Minute).ErrorCode, kerr.CoordinatorNotAvailable)
		wantTxnCode(t, "TxnOffsetCommit", p.stage(5, "g", kmsg.TxnOffsetCommitRequestTopicPartition{}), kerr.CoordinatorNotAvailable)
		idempotent := askAs[*kmsg.InitProducerIDResponse](t, f, annAtHost1, kmsg.NewPtrInitProducerIDRequest())
		wantTxnCode(t, "an idempotent producer", idempotent.ErrorCode, kerr.CoordinatorLoadInProgress)
	})
}

// After a promotion, the source's producers may have the rest of the block.
func TestBlockOfProducerIDsIsDroppedWhenTheCounterLeaps(t *testing.T) {
	for skipped, keepsBlock := range map[int32]bool{state.PromotionProducerMargin - 1: true, state.PromotionProducerMargin: false} {
		withFakeTime(t, "", func(t *testing.T, f *fixture) {
			next := func() int64 {
				return askAs[*kmsg.InitProducerIDResponse](t, f, annAtHost1, kmsg.NewPtrInitProducerIDRequest()).ProducerID
			}
			first := next()
			for left := skipped; left > 0; left -= 1_000_000 {
				f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_AllocateProducerIds{
					AllocateProducerIds: &statepb.AllocateProducerIds{Count: min(left, 1_000_000)},
				}})
			}
			if second := next(); (second == first+1) != keepsBlock {
				t.Errorf("after %d other IDs, %d follows %d", skipped, second, first)
			}
		})
	}
}

// KIP-679
func TestIdempotentProducerNeedsOnlyWriteOnSomeTopic(t *testing.T) {
	f := startWithACLs(t)
	c := f.dial(t)
	for granted, want := range map[permission]error{
		{acl.Write, acl.Topic, "t"}:    nil,
		onCluster(acl.IdempotentWrite): nil,
		{acl.Read, acl.Topic, "t"}:     kerr.ClusterAuthorizationFailed,
	} {
		f.grant(t, granted)
		wantTxnCode(t, fmt.Sprint(granted), roundTrip[*kmsg.InitProducerIDResponse](c, kmsg.NewPtrInitProducerIDRequest()).ErrorCode, want)
	}
}

func TestNoPartitionIsAddedIfOneIsRefused(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		p := newTransactor(t, f, "x")
		for _, unknown := range []int32{-1, 1} {
			if got := p.add(3, "t", 0, unknown); !slices.Equal(got, []int16{kerr.OperationNotAttempted.Code, kerr.UnknownTopicOrPartition.Code}) {
				t.Errorf("with partition %d: %v", unknown, got)
			}
		}
		wantTxnCode(t, "an unknown topic", p.add(3, "other", 0)[0], kerr.UnknownTopicOrPartition)

		mirror := (&state.Mirror{Name: "m", Servers: []string{"source:9092"}}).Put()
		mirror.Level = state.MaxLevel
		f.meta.mustApply(t, mirror)
		topic := &statepb.CreateTopic{Name: "copy", TopicId: []byte("fedcba9876543210"), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}
		f.meta.mustApply(t, &statepb.Command{Level: state.MaxLevel, Body: &statepb.Command_MirrorTopic{MirrorTopic: &statepb.MirrorTopic{Mirror: "m", Topic: topic}}})
		if got := p.add(3, "copy", 0, 1); !slices.Equal(got, []int16{kerr.InvalidTopicException.Code, kerr.UnknownTopicOrPartition.Code}) {
			t.Errorf("a mirrored topic: %v", got)
		}
		if p.row().Phase != state.NoTransaction {
			t.Errorf("the transaction is %s", p.row())
		}
	})
}

func TestTransactionalOffsetsAreValidated(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		type offset = kmsg.TxnOffsetCommitRequestTopicPartition
		const longest = 4096 // offset.metadata.max.bytes
		p := newTransactor(t, f, "x")
		wantTxnCode(t, "v4 outside a transaction", p.stage(4, "g", offset{}), kerr.InvalidTxnState)
		tooLong := strings.Repeat("\xff", state.MaxText) // once it is decoded
		wantTxnCode(t, "a long group ID", p.stage(5, tooLong, offset{}), kerr.InvalidGroupID)
		wantTxnCode(t, "AddOffsetsToTxn with it", p.addGroup(3, tooLong), kerr.InvalidGroupID)
		wantTxnCode(t, "partition -1", p.stage(5, "g", offset{Partition: -1}), kerr.UnknownTopicOrPartition)
		wantTxnCode(t, "partition 1", p.stage(5, "g", offset{Partition: 1}), kerr.UnknownTopicOrPartition)
		wantTxnCode(t, "long metadata", p.stage(5, "g", offset{Metadata: new(strings.Repeat("m", longest+1))}), kerr.OffsetMetadataTooLarge)
		if p.row().Phase != state.NoTransaction {
			t.Errorf("the transaction is %s", p.row())
		}
		wantTxnCode(t, "v5 opens the transaction", p.stage(5, "g", offset{Metadata: new(strings.Repeat("m", longest))}), nil)
		for _, version := range []int16{1, 2} {
			wantTxnCode(t, "with a leader epoch", p.stage(version, fmt.Sprint(version), offset{LeaderEpoch: 7}), nil)
		}
		wantTxnCode(t, "EndTxn", p.commit(4).ErrorCode, nil)
		before, _ := f.meta.View().Offset("1", "t", 0)
		since, _ := f.meta.View().Offset("2", "t", 0)
		if before.LeaderEpoch != -1 || since.LeaderEpoch != 7 {
			t.Errorf("leader epochs %d in v1 and %d in v2", before.LeaderEpoch, since.LeaderEpoch)
		}
	})
}

// KIP-890
func TestEndTxnBumpsTheEpochFromVersion5(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		for version, bump := range map[int16]int16{4: 0, 5: 1} {
			p := newTransactor(t, f, fmt.Sprint(version))
			p.addGroup(3, "g")
			if resp := p.commit(version); resp.ErrorCode != 0 || p.row().Producer.Epoch != p.epoch+bump {
				t.Errorf("v%d: %+v, epoch %d", version, resp, p.row().Producer.Epoch)
			}
		}
	})
}

func TestNextTransactionWaitsOnlyUntilTheMarkersAreWritten(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		p := newTransactor(t, f, "x")
		p.add(3, "t", 0)
		p.commit(4)
		began := time.Now()
		go func() {
			time.Sleep(time.Second)
			f.Applied(f.meta.View(), f.meta.takeChanges()) // the markers are still missing
			time.Sleep(transactionWait)
			p.reportMarkers()
		}()
		second := make(chan int16)
		go func() {
			time.Sleep(2 * time.Second)
			second <- p.add(3, "t", 0)[0]
		}()
		proposals := f.meta.proposals
		wantTxnCode(t, "the first request", p.add(3, "t", 0)[0], kerr.ConcurrentTransactions)
		wantTxnCode(t, "the second request", <-second, nil)
		if took := time.Since(began); took != time.Second+transactionWait || f.meta.proposals-proposals != 4 {
			t.Errorf("it took %v and %d proposals", took, f.meta.proposals-proposals)
		}
	})
}

func TestOperatorAbortsAnOpenTransaction(t *testing.T) {
	for name, c := range map[string]struct {
		epoch                            int16
		commit, ended, written, noQuorum bool
		want                             error
		phase                            state.TransactionPhase
		searched                         int64 // partitions, for hanging transactions
	}{
		"aborted":          {written: true, phase: state.Aborted},
		"without a leader": {want: kerr.RequestTimedOut, phase: state.Aborted},
		"without a quorum": {noQuorum: true, want: kerr.CoordinatorNotAvailable, phase: state.Ongoing},
		"an older epoch":   {epoch: -1, want: kerr.InvalidProducerEpoch, phase: state.Ongoing},
		"a commit":         {commit: true, want: kerr.InvalidTxnState, phase: state.Ongoing},
		"a late commit":    {commit: true, ended: true, want: kerr.InvalidTxnState, phase: state.Committed},
		"already ended":    {ended: true, phase: state.Committed, searched: 1},
	} {
		withFakeTime(t, name, func(t *testing.T, f *fixture) {
			p := newTransactor(t, f, "x")
			p.add(3, "t", 0)
			switch {
			case c.ended:
				p.commit(4)
			case c.written:
				time.AfterFunc(time.Second, p.reportMarkers)
			case c.noQuorum:
				f.meta.err = context.DeadlineExceeded
			}
			resp := askAs[*kmsg.WriteTxnMarkersResponse](t, f, annAtHost1, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: p.producer, ProducerEpoch: p.epoch + c.epoch, Committed: c.commit,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
			}}})
			wantTxnCode(t, name, resp.Markers[0].Topics[0].Partitions[0].ErrorCode, c.want)
			if p.row().Phase != c.phase || f.parts.lookups.Load() != c.searched {
				t.Errorf("the transaction is %s, and %d partitions were searched", p.row(), f.parts.lookups.Load())
			}
		})
	}
}

func TestTransactionIsDescribedWithTheTopicsThatExist(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		p := newTransactor(t, f, "x")
		for _, name := range []string{"u", "v"} {
			f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
				Name: name, TopicId: []byte(strings.Repeat(name, 16)), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}, {Replicas: []int32{1}}},
			}}})
			p.add(3, name, 0, 1)
		}
		p.add(3, "t", 0)
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "v"}}})
		newTransactor(t, f, "idle")
		all := askAs[*kmsg.DescribeTransactionsResponse](t, f, annAtHost1, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x", "idle", "unknown", ""}})
		var got []string
		for _, s := range all.TransactionStates {
			text := fmt.Sprint(s.ErrorCode, " ", s.State, " ", s.StartTimestamp > 0)
			for _, topic := range s.Topics {
				text += fmt.Sprint(" ", topic.Topic, topic.Partitions)
			}
			got = append(got, text)
		}
		if want := []string{"0 Ongoing true t[0] u[0 1]", "0 Empty false", "105  false", "42  false"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestTransactionsAreListedByEachFilter(t *testing.T) {
	withFakeTime(t, "", func(t *testing.T, f *fixture) {
		idle, open := newTransactor(t, f, "idle"), newTransactor(t, f, "open")
		open.add(3, "t", 0)
		time.Sleep(time.Until(time.UnixMilli(open.row().BeganWall + 1000)))
		for _, c := range []struct {
			req  kmsg.ListTransactionsRequest
			want string
		}{
			{kmsg.ListTransactionsRequest{DurationFilterMillis: 5000}, "[idle open] []"},
			{kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing", "Other"}}, "[open] [Other]"},
			{kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{idle.producer}}, "[idle] []"},
			{kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: 999}, "[idle open] []"},
			{kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: 1000}, "[idle] []"},
			{kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: 1 << 60}, "[idle] []"},
			{kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new("o.*")}, "[open] []"},
		} {
			resp := askAs[*kmsg.ListTransactionsResponse](t, f, annAtHost1, &c.req)
			var names []string
			for _, s := range resp.TransactionStates {
				names = append(names, s.TransactionalID)
			}
			if got := fmt.Sprint(names, resp.UnknownStateFilters); got != c.want {
				t.Errorf("%+v: %s, want %s", c.req, got, c.want)
			}
		}
	})
}
