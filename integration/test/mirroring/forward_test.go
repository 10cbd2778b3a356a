package mirroring

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// send writes one record to partition 0 of a single node, without any retry. A negative producer is not idempotent.
func (s *site) send(topic string, producer int64, sequence int32) (offset int64, err error) {
	h := record.PlainHeader()
	if producer >= 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = producer, 0, sequence
	}
	batch, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Timestamp: time.Now().UnixMilli(), Value: fmt.Append(nil, sequence)}})
	if err != nil {
		return 0, err
	}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	resp, err := s.client.Broker(1).Request(s.ctx(), produceByName{req})
	if err != nil {
		return 0, err
	}
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return p.BaseOffset, kerr.ErrorForCode(p.ErrorCode)
}

type produceByName struct{ *kmsg.ProduceRequest }

func (produceByName) MaxVersion() int16 { return 12 }

func (s *site) expectOffset(what string, producer int64, sequence int32, want int64) {
	s.t.Helper()
	if got, err := s.send("orders", producer, sequence); got != want || err != nil {
		s.t.Fatalf("%s: offset %d, %v; want %d", what, got, err, want)
	}
}

func (s *site) newProducerID() int64 {
	resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(s.ctx(), s.client)
	must(s.t, err)
	must(s.t, kerr.ErrorForCode(resp.ErrorCode))
	return resp.ProducerID
}

func TestRetriesAreRecognizedAcrossThePromotion(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := forwarding(t, 1, 1)
		const earlier = 7 // from before the mirror forwarded, and in use at the source too
		own := to.newProducerID()
		from.expectOffset("the source's producer", earlier, 0, 0)
		to.expectOffset("a local producer with its ID", earlier, 0, 1)
		to.expectOffset("its retry", earlier, 0, 1)
		to.expectOffset("a new producer", own, 0, 2)
		to.expectOffset("its retry", own, 0, 2)
		to.await("mirror describe old", "cannot check the sequences")
		to.run("mirror promote old --quiet-period 2s")
		to.expectOffset("the earlier producer's retry after the promotion", earlier, 0, 1)
		to.expectOffset("its next batch", earlier, 1, 3)
		to.Nodes[0].Stop()
		to.Nodes[0].Start()
		to.AwaitServing()
		to.client = to.newClient() // the old connection is closed
		to.expectOffset("the new producer's retry after a restart", own, 0, 2)
		to.expectOffset("its next batch", own, 1, 4)
	})
}

func TestWritesWaitForTheSourceAndThenFail(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := forwarding(t, 1, 1)
		to.run("topic create local")
		producer := to.newProducerID()
		to.run("mirror pause old")
		waited := make(chan error)
		go func() {
			_, err := to.send("orders", producer, 0)
			waited <- err
		}()
		time.Sleep(time.Second)
		to.produce("local", "a", 1)
		to.run("mirror resume old")
		must(t, <-waited)

		from.Nodes[0].Stop()
		to.await("mirror describe old", "unreachable")
		if _, err := to.send("orders", producer, 1); !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Fatalf("without the source: %v", err)
		}
		to.await("mirror describe old", "forwarded writes have failed")
		to.produce("local", "b", 1)
		to.run("mirror failover old")
		if _, err := to.send("orders", producer, 2); !kerr.IsRetriable(err) {
			t.Fatalf("a batch that overtakes the failed one: %v", err)
		}
		to.expectOffset("the retry after the failover", producer, 1, 1)
	})
}

// A producer that wrote to the source directly would lose and repeat nothing either.
func TestForwardedWritesSurviveASourceThatHangs(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := forwarding(t, 1, 1)
		silent := to.newClient(kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite(), kgo.ProduceRequestTimeout(30*time.Second))
		to.expectOffset("before", -1, 0, 0)
		from.Nodes[0].Pause()
		underWay := make(chan error, 1)
		go func() {
			_, err := to.send("orders", -1, 1)
			underWay <- err
		}()
		const seconds = 17
		queued := make(chan error, 1)
		other := *to // with a connection of its own
		other.client = to.newClient()
		go func() {
			time.Sleep(5 * time.Second)
			_, err := other.send("orders", -1, 2)
			queued <- err
		}()
		for range seconds {
			time.Sleep(time.Second)
			must(t, silent.ProduceSync(to.ctx(), &kgo.Record{Topic: "orders", Value: []byte("silent")}).FirstErr())
		}
		from.Nodes[0].Resume()
		must(t, <-underWay)
		must(t, <-queued)
		from.read("orders", 3+seconds)
	})
}

// A write is not acknowledged while only the source has it, and a failover appends it here.
func TestFailoverKeepsAWriteThatWasNotCopiedBack(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := forwarding(t, 1, 1)
		to.run("mirror alter old --rate-limit 1")
		time.Sleep(2 * time.Second)
		to.expectOffset("the write that uses the rate up", -1, 0, 0)
		acked := make(chan error, 1)
		go func() {
			_, err := to.send("orders", -1, 1)
			acked <- err
		}()
		from.read("orders", 2)
		time.Sleep(time.Second)
		if len(acked) > 0 {
			t.Fatalf("the write has ended before it was copied: %v", <-acked)
		}
		to.run("mirror failover old")
		must(t, <-acked)
		to.expectOffset("the next write", -1, 2, 2)
	})
}

func TestWhatAForwardingMirrorRefuses(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := forwarding(t, 1, 1)
		transactional := to.newClient(kgo.TransactionalID("t"))
		must(t, transactional.BeginTransaction())
		if err := transactional.ProduceSync(to.ctx(), records("orders", "a", 1)...).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("a transaction: %v", err)
		}
		to.fails("topic create orders-eu", "create it at the source")
		assignment := []byte(`{"version":1,"partitions":{"0":[1]}}`)
		if _, err := fixture.DialZK(t, to.ZooKeeper()).Create("/brokers/topics/orders-eu", assignment, 0, zk.WorldACL(zk.PermAll)); err == nil {
			t.Error("a topic that the mirror would copy was created through ZooKeeper")
		}
		to.run("mirror alter old --exclude-topics orders-eu")
		to.run("topic create orders-eu")
		if page := to.get("/mirrors/old"); !strings.Contains(page, "Groups at the source") {
			t.Errorf("the console lacks the clients:\n%s", page)
		}

		to.run("mirror alter old --forward=false")
		to.run("topic create orders-us")
		if _, err := to.send("orders", -1, 0); !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("without forwarding: %v", err)
		}
		from.expectOffset("the source's first record", -1, 0, 0)
	})
}
