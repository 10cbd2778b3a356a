package failover

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// transactionSteps are the requests of a transaction. With an epoch for each transaction (KIP-890)
// brokers add groups by themselves. AddPartitionsToTxn is not here: when it gets no answer, the
// client gives the transaction up.
var transactionSteps = []struct {
	key     kmsg.Key
	old     bool // only without KIP-890
	meaning string
}{
	{kmsg.InitProducerID, false, "InitProducerId"}, {kmsg.Produce, false, "Produce"},
	{kmsg.AddOffsetsToTxn, true, "AddOffsetsToTxn"}, {kmsg.TxnOffsetCommit, false, "TxnOffsetCommit"}, {kmsg.EndTxn, false, "EndTxn"},
}

// requestBarrier holds one request of each client until all clients have reached theirs.
type requestBarrier struct {
	arrived chan struct{}
	send    chan struct{} // closed to send the requests; responses are withheld
	over    chan struct{} // closed to break the connections
}

// stoppedConn blocks at the barrier before the client's first request with the given API key.
type stoppedConn struct {
	net.Conn
	at      *requestBarrier
	key     kmsg.Key
	stopped *atomic.Bool // the client has reached the barrier on some connection
	here    atomic.Bool  // it did so on this connection
}

func (c *stoppedConn) Write(b []byte) (int, error) {
	if len(b) > 6 && kmsg.Key(binary.BigEndian.Uint16(b[4:])) == c.key && c.stopped.CompareAndSwap(false, true) {
		c.here.Store(true)
		c.at.arrived <- struct{}{}
		<-c.at.send
	}
	return c.Conn.Write(b)
}

func (c *stoppedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.here.Load() {
		<-c.at.over
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET} // the client would interpret EOF as missing SASL
	}
	return n, err
}

// repeat retries after connection errors and retriable error codes. franz-go does not retry these
// raw requests after connection loss.
func repeat(ctx context.Context, what string, ask func() (code int16, err error)) error {
	for {
		code, err := ask()
		if err == nil {
			if err = kerr.ErrorForCode(code); err == nil {
				return nil
			}
			if !kerr.IsRetriable(err) {
				return fmt.Errorf("%s: %w", what, err)
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// transfer writes a record named like its group, and commits that with an offset of the group, in
// one transaction.
func transfer(ctx context.Context, client *kgo.Client, topic kadm.TopicDetail, name string, old bool) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic.Topic, Key: []byte(name)}).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	pid, epoch, err := client.ProducerID(ctx)
	if err != nil {
		return err
	}
	if old {
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = name, pid, epoch, name
		if err := repeat(ctx, "add a group", func() (int16, error) {
			resp, err := req.RequestWith(ctx, client)
			if err != nil {
				return 0, err
			}
			return resp.ErrorCode, nil
		}); err != nil {
			return err
		}
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group, commit.Generation = name, pid, epoch, name, -1
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7, LeaderEpoch: -1}}}}
	if err := repeat(ctx, "commit an offset", func() (int16, error) {
		resp, err := commit.RequestWith(ctx, client)
		if err != nil {
			return 0, err
		}
		return resp.Topics[0].Partitions[0].ErrorCode, nil
	}); err != nil {
		return err
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = name, pid, epoch, true
	return repeat(ctx, "end", func() (int16, error) {
		resp, err := end.RequestWith(ctx, client)
		if err != nil {
			return 0, err
		}
		return resp.ErrorCode, nil
	})
}

// One producer waits at each request of a transaction, with and without KIP-890, while the
// coordinator (the Raft leader) is killed. In the first round the responses are lost; in the second
// the requests follow the kill. Each transaction commits exactly once, with its offset.
func TestCoordinatorLostInTransactions(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const topic = "transfers"
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), topic, 1, 3, nil)
		admin, r := kadm.NewClient(harness.Client(t, c.Brokers())), check.Rand(t)
		topics, err := admin.ListTopics(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}
		reader, all := harness.ReadCommitted(t, c.Brokers(), topic, "reader"), map[string]int{}
		for _, when := range []string{"answers lost", "nobody there"} {
			at := &requestBarrier{arrived: make(chan struct{}, 2*len(transactionSteps)), send: make(chan struct{}), over: make(chan struct{})}
			ctx, cancel := context.WithTimeout(t.Context(), 2*harness.StartLimit)
			defer cancel()
			var working sync.WaitGroup
			started := 0
			for _, old := range []bool{true, false} {
				for _, step := range transactionSteps {
					if step.old && !old {
						continue
					}
					versions := kversion.Stable()
					if old {
						versions = kversion.V3_6_0()
					}
					name, stopped := fmt.Sprintf("%s at %s, old %t", when, step.meaning, old), &atomic.Bool{}
					all[name] = 1
					client := harness.Client(t, c.Brokers(), kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Minute), kgo.RequestTimeoutOverhead(time.Minute), kgo.MaxVersions(versions), kgo.ProducerLinger(0),
						kgo.Dialer(func(ctx context.Context, network, host string) (net.Conn, error) {
							conn, err := harness.Dial(ctx, network, host)
							if err != nil {
								return nil, err
							}
							return &stoppedConn{Conn: conn, at: at, key: step.key, stopped: stopped}, nil
						}))
					started++
					working.Go(func() {
						if err := transfer(ctx, client, topics[topic], name, old); err != nil {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
			}
			for n := range started {
				select {
				case <-at.arrived:
				case <-ctx.Done():
					t.Fatalf("%d of %d producers came to their request", n, started)
				}
			}
			leader := c.Node(harness.Controller(t, c.Brokers()))
			if when == "answers lost" {
				close(at.send)
				time.Sleep(time.Duration(r.IntN(50)) * time.Millisecond) // randomize the timing of the fault
				leader.Kill()
			} else {
				leader.Kill()
				close(at.send)
			}
			close(at.over)
			working.Wait()
			leader.Start()
			c.AwaitServing()
		}
		reader.AwaitEnd(t)
		seen := map[string]int{}
		for _, w := range reader.Reads() {
			seen[w.Key]++
		}
		if !maps.Equal(seen, all) {
			t.Errorf("committed are %v, want each of %v once", seen, slices.Sorted(maps.Keys(all)))
		}
		for name := range all {
			testtool.Eventually(t, harness.StartLimit, func() error {
				offsets, err := admin.FetchOffsets(t.Context(), name)
				if err != nil {
					return err
				}
				if o, _ := offsets.Lookup(topic, 0); o.At != 7 {
					t.Errorf("%s: the group has offset %d, want 7", name, o.At)
				}
				return nil
			})
		}
	})
}
