package failover

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// outcomes records each transaction's outcome as its producer saw it.
type outcomes struct {
	mu sync.Mutex
	of map[string]check.Outcome
}

func (o *outcomes) note(transaction string, outcome check.Outcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.of[transaction] = outcome
}

func (o *outcomes) count() (n map[check.Outcome]int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n = map[check.Outcome]int{}
	for _, outcome := range o.of {
		n[outcome]++
	}
	return n
}

// write writes one transaction after the other until ctx ends, each with a record for every
// partition. Every fourth it aborts.
func (o *outcomes) write(ctx context.Context, client *kgo.Client, topic string) error {
	for n := 0; ctx.Err() == nil; n++ {
		if err := client.BeginTransaction(); err != nil {
			return err // some faults are fatal to the client
		}
		transaction := rand.Text()
		var records []*kgo.Record
		for p := range int32(fixture.Partitions) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Key: fmt.Appendf(nil, "%s-%d", transaction, p), Value: []byte("x")})
		}
		o.note(transaction, check.NeverEnded)
		err := client.ProduceSync(context.Background(), member.InTransaction(records, transaction)...).FirstErr()
		commit := err == nil && n%4 < 3
		if commit {
			o.note(transaction, check.Asked)
		}
		err = client.EndTransaction(context.Background(), kgo.TransactionEndTry(commit))
		switch {
		case err == nil && commit:
			o.note(transaction, check.Committed)
		case err == nil:
			o.note(transaction, check.Aborted)
		default: // the outcome is unknown; abort to reset the client
			if err = client.EndTransaction(context.Background(), kgo.TryAbort); err != nil {
				return fmt.Errorf("the client cannot continue after transaction %s: %w", transaction, err)
			}
		}
	}
	return nil
}

// The Raft leader is killed repeatedly while transactions complete, in half the rounds with its
// responses dropped. Each transaction must have the same outcome in all its partitions.
func TestOutcomesOverKilledLeaders(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const topic, writers = "outcomes", 4
		rounds := 6
		if fixture.Long() {
			rounds = 50
		}
		r := check.Rand(t)
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		harness.CreateTopic(t, c.Brokers(), topic, fixture.Partitions, 3, nil)
		slowSyncs(c)
		reader := harness.ReadCommitted(t, c.Brokers(), topic, "reader")
		o := &outcomes{of: map[string]check.Outcome{}}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var writing sync.WaitGroup
		for n := range writers {
			writing.Go(func() {
				for ctx.Err() == nil {
					client, err := kgo.NewClient(append(harness.ClientOptions(c.Brokers()), kgo.TransactionalID(fmt.Sprint("writer-", n)),
						kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))...)
					if err == nil {
						err = o.write(ctx, client, topic)
						client.Close()
					}
					if err != nil {
						t.Logf("writer %d restarts: %v", n, err)
						time.Sleep(50 * time.Millisecond)
					}
				}
			})
		}
		for round := range rounds {
			before := o.count()[check.Committed]
			testtool.Eventually(t, harness.StartLimit, func() error {
				if now := o.count()[check.Committed]; now < before+20 {
					return fmt.Errorf("round %d: %d transactions committed since the last fault", round, now-before)
				}
				return nil
			})
			leader := c.Node(harness.Controller(t, c.Brokers()))
			if round%2 == 0 {
				c.Links.Cut(leader.Name, "client") // drop responses only
			}
			time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond) // randomize the timing of the fault
			leader.Kill()
			c.Links.Heal()
			leader.Start()
			c.AwaitServing()
		}
		cancel()
		writing.Wait()
		reader.AwaitEnd(t)
		reads := reader.Reads()
		t.Logf("%d records; transactions: %v", len(reads), o.count())
		faults := slices.Concat(check.NoAborted(reads, o.of), check.Whole(reads, o.of))
		for _, f := range faults[:min(len(faults), 20)] {
			t.Errorf("%v, the first of %d faults", f, len(faults))
		}
	})
}

// writer is a transactional producer that the test drives one request at a time.
type writer struct {
	conn         *fixture.RawConn   // to the leader of the partition
	all          []*fixture.RawConn // one of them is to the coordinator
	id, topic    string
	produce, end int16 // versions
	pid          int64
	epoch        int16
	sequence     int32
}

func (w *writer) begin() {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 4, &w.id, 300_000
	resp := kmsg.NewPtrInitProducerIDResponse()
	w.must(req, resp, func() int16 { return resp.ErrorCode })
	w.pid, w.epoch = resp.ProducerID, resp.ProducerEpoch
}

// must sends a request, trying each broker on NOT_COORDINATOR. It retries retriable errors and
// fails the test on others.
func (w *writer) must(req kmsg.Request, resp kmsg.Response, code func() int16) {
	w.conn.T.Helper()
	testtool.Eventually(w.conn.T, harness.StartLimit, func() (err error) {
		for _, conn := range append([]*fixture.RawConn{w.conn}, w.all...) {
			if err := conn.RoundTrip(req, resp); err != nil {
				w.conn.T.Fatal(err)
			}
			err = kerr.ErrorForCode(code())
			if code() != kerr.NotCoordinator.Code {
				break
			}
		}
		if err != nil && !kerr.IsRetriable(err) {
			w.conn.T.Fatalf("%T: %v", req, err)
		}
		return err
	})
}

// add sends AddPartitionsToTxn, which producers need before Produce v12.
func (w *writer) add() {
	if w.produce >= 12 {
		return
	}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = 3, w.id, w.pid, w.epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: w.topic, Partitions: []int32{0}}}
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	w.must(req, resp, func() int16 { return resp.Topics[0].Partitions[0].ErrorCode })
}

// record builds a transactional Produce request with the next sequence number.
func (w *writer) record(value string) *kmsg.ProduceRequest {
	req := fixture.ProduceRequest(w.topic, 0, fixture.Batch([][]byte{[]byte(value)}, func(b *kmsg.RecordBatch) {
		b.Attributes |= 1 << 4 // transactional
		b.ProducerID, b.ProducerEpoch, b.FirstSequence = w.pid, w.epoch, w.sequence
	}))
	w.sequence++
	req.Version, req.TransactionID = w.produce, &w.id
	return req
}

func (w *writer) write(value string) {
	resp := kmsg.NewPtrProduceResponse()
	w.must(w.record(value), resp, func() int16 { return resp.Topics[0].Partitions[0].ErrorCode })
}

func (w *writer) finish(commit bool) {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = w.end, w.id, w.pid, w.epoch, commit
	resp := kmsg.NewPtrEndTxnResponse()
	w.must(req, resp, func() int16 { return resp.ErrorCode })
	if w.end >= 5 {
		w.pid, w.epoch, w.sequence = resp.ProducerID, resp.ProducerEpoch, 0
	}
}

// awaitMarker waits until the leader has written the first transaction's marker, which happens
// after EndTxn returns.
func (w *writer) awaitMarker() {
	req := &kmsg.ListOffsetsRequest{Version: 2, ReplicaID: -1, IsolationLevel: 1,
		Topics: []kmsg.ListOffsetsRequestTopic{{Topic: w.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}}
	testtool.Eventually(w.conn.T, harness.StartLimit, func() error {
		resp := kmsg.NewPtrListOffsetsResponse()
		w.must(req, resp, func() int16 { return resp.Topics[0].Partitions[0].ErrorCode })
		if stable := resp.Topics[0].Partitions[0].Offset; stable <= 0 {
			return fmt.Errorf("the last stable offset is %d", stable)
		}
		return nil
	})
}

// A Produce request is delayed until its transaction has aborted, or until the next one is open. It
// must be rejected and must not block read_committed consumers.
func TestLateProduce(t *testing.T) {
	for _, test := range []struct {
		name         string
		produce, end int16
		within       bool // deliver it during the next transaction
		want         int16
	}{
		// Before KIP-890 both transactions have the same epoch. As in Kafka, a late record would join the
		// next transaction, so that case is omitted.
		{"old producer, between transactions", 10, 4, false, kerr.InvalidTxnState.Code},
		{"old producer that knows abortable errors", 11, 4, false, kerr.TransactionAbortable.Code},
		{"between transactions", 12, 5, false, kerr.InvalidProducerEpoch.Code},
		{"within the next transaction", 12, 5, true, kerr.InvalidProducerEpoch.Code},
	} {
		t.Run(test.name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
				const topic = "late"
				harness.CreateTopic(t, c.Brokers(), topic, 1, 3, nil)
				leader := c.Node(int(harness.Leaders(t, c.Brokers(), topic)[0]))
				reader := harness.ReadCommitted(t, c.Brokers(), topic, "reader")
				w := &writer{conn: fixture.DialRawDirect(t, leader), id: topic, topic: topic, produce: test.produce, end: test.end}
				for _, n := range c.Nodes {
					w.all = append(w.all, fixture.DialRawDirect(t, n))
				}
				w.begin()
				w.add()
				w.write("first")
				network := fixture.DialRaw(t, leader.Kafka)
				c.Links.Cut("client", leader.Name)
				late := w.record("late")
				network.WriteRequest(late)
				w.finish(false)
				w.awaitMarker() // before the marker, the record would be appended and aborted
				if test.within {
					w.write("next")
				}
				c.Links.Heal()
				answer := kmsg.NewPtrProduceResponse()
				if err := network.ReadResponse(late, answer); err != nil {
					t.Fatal(err)
				}
				if code := answer.Topics[0].Partitions[0].ErrorCode; code != test.want {
					t.Errorf("the late record was answered with %v, want %v", kerr.ErrorForCode(code), kerr.ErrorForCode(test.want))
				}
				if !test.within {
					reader.AwaitEnd(t) // fails if the record caused a hanging transaction
					if w.end < 5 {
						w.begin() // bump the epoch, as a client does after a failed record
						w.sequence = 0
					}
					w.add()
					w.write("next")
				}
				w.finish(true)
				reader.AwaitEnd(t)
				want := check.NewRecord("reader", topic, 0, 0, []byte("k"), []byte("next"))
				if reads := reader.Reads(); len(reads) != 1 || reads[0].CRC != want.CRC {
					t.Errorf("%d records are committed, want only the one of the next transaction: %+v", len(reads), reads)
				}
			})
		})
	}
}

// A pre-KIP-890 producer sends EndTxn to a frozen coordinator and retries at its successor. The old
// coordinator resumes during the next transaction and must not commit that one.
func TestLateEndAtAThawedCoordinator(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const topic = "late-end"
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), topic, 1, 3, nil)
		first := c.Node(harness.Controller(t, c.Brokers()))
		w := &writer{conn: fixture.DialRaw(t, first.Kafka), id: topic, topic: topic, produce: 11, end: 4}
		for _, n := range c.Nodes {
			if n != first {
				w.all = append(w.all, fixture.DialRaw(t, n.Kafka))
			}
		}
		w.begin()
		w.add()
		first.Pause()
		frozen, late := w.conn, &kmsg.EndTxnRequest{Version: w.end, TransactionalID: w.id, ProducerID: w.pid, ProducerEpoch: w.epoch, Commit: true}
		frozen.WriteRequest(late)
		w.conn = w.all[0]
		w.finish(true)
		w.add()
		first.Resume()
		var answer kmsg.EndTxnResponse
		if err := frozen.ReadResponse(late, &answer); err != nil && !fixture.IsClosed(err) {
			t.Fatal(err)
		}
		c.AwaitServing()
		w.all = append(w.all, fixture.DialRaw(t, first.Kafka))
		w.finish(false) // the abort fails if the transaction was committed
	})
}
