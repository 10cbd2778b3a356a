package member

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Headers of a transactional record: the name of its transaction, and that transaction's record
// count.
const (
	TransactionHeader = "transaction"
	SizeHeader        = "size"
)

// Events that a copier emits, with the transaction's name as the message. It emits none before it
// tries to end the transaction.
const (
	Asked     = "asked" // about to request the commit
	Committed = "committed"
	Aborted   = "aborted"
)

const (
	perTransaction = 200                    // records at most
	pollFor        = 100 * time.Millisecond // interval for checking cancellation
)

// copierOptions are those of a client that consumes in a group and writes in transactions; the name
// is its transactional id.
func copierOptions(o Options) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(o.Brokers...),
		kgo.ClientID(o.Name),
		kgo.ConsumerGroup(o.Group),
		kgo.ConsumeTopics(o.Topic),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.SessionTimeout(o.Session),
		kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.Balancers(kgo.CooperativeStickyBalancer()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(),
		kgo.TransactionalID(o.Name),
		kgo.TransactionTimeout(o.Transaction),
		kgo.ProducerLinger(0),
		kgo.Dialer(o.system.Dial),
	}
}

// copier copies Topic to Into, committing its offsets in the same transactions. After a failure it
// opens a new session, as a restarted application would.
func copier(ctx context.Context, o Options, out *lineWriter) error {
	for ctx.Err() == nil {
		if err := copySession(ctx, o, out); err != nil && ctx.Err() == nil {
			out.event("failed", err)
		}
	}
	return nil
}

func copySession(ctx context.Context, o Options, out *lineWriter) error {
	s, err := kgo.NewGroupTransactSession(copierOptions(o)...)
	if err != nil {
		return err
	}
	defer s.Close()
	for ctx.Err() == nil {
		records := pollSome(ctx, s)
		if len(records) == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return err
		}
		transaction := o.Name + " " + rand.Text()
		written := kgo.AbortingFirstErrPromise(s.Client())
		for _, r := range copies(records, o.Into, transaction) {
			s.Produce(ctx, r, written.Promise())
		}
		commit := written.Err() == nil
		if commit {
			out.event(Asked, transaction)
		}
		committed, err := s.End(context.WithoutCancel(ctx), kgo.TransactionEndTry(commit))
		switch {
		case err != nil:
			return fmt.Errorf("end transaction %s: %w", transaction, err)
		case committed:
			out.event(Committed, transaction)
		default:
			out.event(Aborted, transaction)
		}
	}
	return nil
}

func pollSome(ctx context.Context, from interface {
	PollRecords(context.Context, int) kgo.Fetches
}) []*kgo.Record {
	ctx, cancel := context.WithTimeout(ctx, pollFor)
	defer cancel()
	return from.PollRecords(ctx, perTransaction).Records()
}

// copies returns copies of the records for the topic into, labelled as one transaction.
func copies(records []*kgo.Record, into, transaction string) (out []*kgo.Record) {
	for _, r := range records {
		out = append(out, &kgo.Record{Topic: into, Key: r.Key, Value: r.Value})
	}
	return InTransaction(out, transaction)
}

// InTransaction sets the transaction headers on records, which must be the whole transaction.
func InTransaction(records []*kgo.Record, transaction string) []*kgo.Record {
	for _, r := range records {
		r.Headers = []kgo.RecordHeader{{Key: TransactionHeader, Value: []byte(transaction)}, {Key: SizeHeader, Value: []byte(strconv.Itoa(len(records)))}}
	}
	return records
}

// Points at which a zombie copier suspends itself.
const (
	BeforeOffsets = "before its offsets"
	BeforeEnd     = "before its end"
)

// zombieCopier suspends itself in the middle of one transaction. When resumed, it continues with
// its stale generation and producer epoch. It emits the TxnOffsetCommit error or the EndTxn result.
func zombieCopier(ctx context.Context, o Options, out *lineWriter) error {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(28, 5) // later TxnOffsetCommit versions need topic IDs
	client, err := kgo.NewClient(append(copierOptions(o), kgo.MaxVersions(versions))...)
	if err != nil {
		return err
	}
	defer client.Close()
	var records []*kgo.Record
	for len(records) == 0 && ctx.Err() == nil {
		records = pollSome(ctx, client)
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	transaction := o.Name + " " + rand.Text()
	if err := client.ProduceSync(ctx, copies(records, o.Into, transaction)...).FirstErr(); err != nil {
		return err
	}
	offsets := kmsg.NewPtrTxnOffsetCommitRequest()
	offsets.TransactionalID, offsets.Group = o.Name, o.Group
	offsets.MemberID, offsets.Generation = client.GroupMetadata()
	if offsets.ProducerID, offsets.ProducerEpoch, err = client.ProducerID(ctx); err != nil {
		return err
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = o.Name, offsets.ProducerID, offsets.ProducerEpoch, true
	offsets.Topics = nextOffsets(o.Topic, records)
	if o.Freeze == BeforeOffsets {
		freeze(o.system, out)
	}
	staged, err := offsets.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, p := range staged.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			out.event("offsets", formatErrorCode(p.ErrorCode))
			return client.EndTransaction(ctx, kgo.TryAbort)
		}
	}
	if o.Freeze == BeforeEnd {
		freeze(o.system, out)
	}
	out.event(Asked, transaction)
	ended, err := end.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if ended.ErrorCode == 0 {
		out.event(Committed, transaction)
	}
	out.event("end", formatErrorCode(ended.ErrorCode))
	return nil
}

func formatErrorCode(code int16) string {
	return fmt.Sprintf("%d %v", code, kerr.TypedErrorForCode(code))
}

func nextOffsets(topic string, records []*kgo.Record) []kmsg.TxnOffsetCommitRequestTopic {
	next := map[int32]int64{}
	for _, r := range records {
		next[r.Partition] = max(next[r.Partition], r.Offset+1)
	}
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	t.Topic = topic
	for partition, offset := range next {
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = partition, offset
		t.Partitions = append(t.Partitions, p)
	}
	return []kmsg.TxnOffsetCommitRequestTopic{t}
}

// freeze suspends the member and returns after SIGCONT.
func freeze(system System, out *lineWriter) {
	out.event("frozen", "")
	if err := system.Suspend(); err != nil {
		panic(errors.Join(errors.New("cannot stop itself"), err))
	}
	<-system.Resumed
}
