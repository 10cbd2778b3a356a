//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// txnScenario runs transactions against one broker and records the responses. Epochs are recorded as
// differences, since the initial epoch may vary.
type txnScenario struct {
	t         testing.TB
	c         *client
	topic     string
	topicID   [16]byte
	implicit  bool // KIP-890: partitions are added implicitly, and each transaction bumps the epoch
	producers map[string]*txnProducer
	lines     []string
}

// txnProducer is the client-side state of a transactional producer.
type txnProducer struct {
	id    string // transactional id
	pid   int64
	epoch int16
	seq   map[int32]int32
}

func (a *txnScenario) note(format string, args ...any) {
	a.lines = append(a.lines, fmt.Sprintf(format, args...))
}

func (a *txnScenario) producer(name string) *txnProducer {
	if a.producers[name] == nil {
		a.t.Fatalf("%s has no producer id:\n%s", name, strings.Join(a.lines, "\n"))
	}
	return a.producers[name]
}

func (a *txnScenario) version(explicit, implicit int16) int16 {
	if a.implicit {
		return implicit
	}
	return explicit
}

// settledCode retries on COORDINATOR_LOAD_IN_PROGRESS (14) and CONCURRENT_TRANSACTIONS (51), as
// clients do.
func settledCode(t testing.TB, ask func() int16) (code int16) {
	waitFor(t, func() bool { code = ask(); return code != 51 && code != 14 })
	return code
}

func (a *txnScenario) initProducer(name, id string, timeout time.Duration, as *txnProducer) {
	req := kmsg.NewPtrInitProducerIDRequest()
	own := a.topic + id // the two tests share a Kafka
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = a.version(3, 5), &own, int32(timeout.Milliseconds())
	if as != nil {
		req.ProducerID, req.ProducerEpoch = as.pid, as.epoch
	}
	var resp *kmsg.InitProducerIDResponse
	code := settledCode(a.t, func() int16 { resp = roundTrip[*kmsg.InitProducerIDResponse](a.c, req); return resp.ErrorCode })
	result := "none"
	if code == 0 {
		result = "a new one"
		newest := int16(-1)
		for _, p := range a.producers {
			if p.pid == resp.ProducerID {
				newest = max(newest, p.epoch)
				result = fmt.Sprintf("unchanged, %d epochs later", resp.ProducerEpoch-newest)
			}
		}
		a.producers[name] = &txnProducer{own, resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}}
	}
	a.note("%s begins as %q: error %d, producer %s", name, id, code, result)
}

func (a *txnScenario) add(name string, partitions ...int32) {
	p := a.producer(name)
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = 3, p.id, p.pid, p.epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: a.topic, Partitions: partitions}}
	var codes []int16
	settledCode(a.t, func() int16 {
		codes = nil
		for _, out := range roundTrip[*kmsg.AddPartitionsToTxnResponse](a.c, req).Topics[0].Partitions {
			codes = append(codes, out.ErrorCode)
		}
		slices.Sort(codes)
		return codes[0]
	})
	a.note("%s adds %v: %v", name, partitions, codes)
}

func (a *txnScenario) write(name string, n int32, values ...string) {
	p := a.producer(name)
	var rs []record.Record
	for i, v := range values {
		rs = append(rs, record.Record{Offset: id.Offset(i), Timestamp: time.Now().UnixMilli(), Value: []byte(v)})
	}
	h := record.PlainHeader()
	h.Transactional, h.ProducerID, h.ProducerEpoch, h.BaseSequence = true, p.pid, p.epoch, p.seq[n]
	b, err := record.NewCodecs(0).Build(nil, h, rs)
	if err != nil {
		a.t.Fatal(err)
	}
	req := produceOne(a.version(9, 12), -1, a.topic, n, b)
	if p.id != "" {
		req.TransactionID = &p.id
	}
	code := settledCode(a.t, func() int16 {
		code := produceResult(a.c, req).ErrorCode
		if code == 6 {
			return 51 // retry: Kafka's leader is not yet connected to the coordinator
		}
		return code
	})
	if code == 0 {
		p.seq[n] += int32(len(values))
	}
	a.note("%s writes %v to t-%d: error %d", name, values, n, code)
}

func (a *txnScenario) commitOffset(name, group string, n int32, at int64) {
	p := a.producer(name)
	if !a.implicit {
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.Version, add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = 3, p.id, p.pid, p.epoch, group
		a.note("%s adds offsets of %s: error %d", name, group, settledCode(a.t, func() int16 { return roundTrip[*kmsg.AddOffsetsToTxnResponse](a.c, add).ErrorCode }))
	}
	a.sendOffset(name, group, n, at)
}

func (a *txnScenario) sendOffset(name, group string, n int32, at int64) {
	p := a.producer(name)
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group, req.Generation = a.version(3, 6), p.id, p.pid, p.epoch, group, -1
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: a.topic, TopicID: a.topicID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: n, Offset: at, LeaderEpoch: -1}}}}
	a.note("%s commits %d for t-%d: error %d", name, at, n, settledCode(a.t, func() int16 {
		return roundTrip[*kmsg.TxnOffsetCommitResponse](a.c, req).Topics[0].Partitions[0].ErrorCode
	}))
}

func (a *txnScenario) offset(group string, n int32, stable bool) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = 8, stable
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: a.topic, Partitions: []int32{n}}}}}
	g := roundTrip[*kmsg.OffsetFetchResponse](a.c, req).Groups[0]
	a.note("%s has t-%d at %d (stable %t): error %d", group, n, g.Topics[0].Partitions[0].Offset, stable, g.Topics[0].Partitions[0].ErrorCode)
}

// stableOffsets fetches all of a group's offsets with RequireStable.
func (a *txnScenario) stableOffsets(group string) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = 8, true
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}
	for _, t := range roundTrip[*kmsg.OffsetFetchResponse](a.c, req).Groups[0].Topics {
		if t.Topic == a.topic {
			a.note("among all, %s has t-%d at %d: error %d", group, t.Partitions[0].Partition, t.Partitions[0].Offset, t.Partitions[0].ErrorCode)
		}
	}
}

// end sends EndTxn and waits for the markers.
func (a *txnScenario) end(name string, commit bool) {
	p := a.producer(name)
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = a.version(3, 5), p.id, p.pid, p.epoch, commit
	var resp *kmsg.EndTxnResponse
	code := settledCode(a.t, func() int16 { resp = roundTrip[*kmsg.EndTxnResponse](a.c, req); return resp.ErrorCode })
	next := "as before"
	if code == 0 && a.implicit {
		next = fmt.Sprintf("%d epochs later", resp.ProducerEpoch-p.epoch)
		if resp.ProducerEpoch != p.epoch {
			p.seq = map[int32]int32{}
		}
		p.epoch = resp.ProducerEpoch
	}
	a.note("%s ends with commit %t: error %d, %s", name, commit, code, next)
	a.awaitCompletion(p.id)
}

// awaitCompletion waits until a transaction has left PrepareCommit or PrepareAbort.
func (a *txnScenario) awaitCompletion(id string) {
	waitFor(a.t, func() bool { return !strings.HasPrefix(a.describe(id).State, "Prepare") })
}

func (a *txnScenario) describe(id string) kmsg.DescribeTransactionsResponseTransactionState {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{id}
	return roundTrip[*kmsg.DescribeTransactionsResponse](a.c, req).TransactionStates[0]
}

func (a *txnScenario) show(id string) {
	s := a.describe(a.topic + id)
	var in []int32
	for _, t := range s.Topics {
		in = append(in, t.Partitions...)
	}
	slices.Sort(in)
	a.note("%s: error %d, state %s, timeout %d, began %t, in partitions %v", id, s.ErrorCode, s.State, s.TimeoutMillis, s.StartTimestamp > 0, in)
}

// read records what a read_committed consumer sees in a partition.
func (a *txnScenario) read(n int32) {
	latest := kmsg.NewPtrListOffsetsRequest()
	latest.Version, latest.IsolationLevel = 5, 1
	latest.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: a.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: n, CurrentLeaderEpoch: -1, Timestamp: -1}}}}
	end := roundTrip[*kmsg.ListOffsetsResponse](a.c, latest).Topics[0].Partitions[0].Offset
	req := fetchOne(11, a.topic, 0, 0, 1)
	req.IsolationLevel, req.Topics[0].Partitions[0].Partition = 1, n
	p := roundTrip[*kmsg.FetchResponse](a.c, req).Topics[0].Partitions[0]
	var abortedTxns []string
	for _, x := range p.AbortedTransactions {
		for name, who := range a.producers {
			if who.pid == x.ProducerID {
				abortedTxns = append(abortedTxns, fmt.Sprintf("%s from %d", name, x.FirstOffset))
				break
			}
		}
	}
	var batches []string
	for rest := p.RecordBatches; len(rest) > 0; {
		b, more, err := record.Next(rest)
		if err != nil {
			a.t.Fatal(err)
		}
		batches = append(batches, fmt.Sprintf("%d-%d control %t", b.BaseOffset(), b.LastOffset(), b.IsControl()))
		rest = more
	}
	a.note("t-%d: stable up to %d, %d; high watermark %d; aborted %d; batches %v", n, end, p.LastStableOffset, p.HighWatermark, len(abortedTxns), batches)
}

func (a *txnScenario) play() {
	a.initProducer("too long", "bank", 24*time.Hour, nil)
	a.initProducer("teller", "bank", time.Minute, nil)
	a.show("bank")
	a.show("nobody")
	if !a.implicit {
		a.write("teller", 0, "too early")
		a.add("teller", 0, 99)
		a.add("teller", 0)
	}
	a.write("teller", 0, "one", "two")
	a.show("bank")
	a.read(0)
	a.commitOffset("teller", "g", 0, 7)
	a.offset("g", 0, false)
	a.offset("g", 0, true)
	a.end("teller", true)
	a.offset("g", 0, true)
	a.read(0)
	a.show("bank")
	a.end("teller", false)
	a.end("teller", true)

	if !a.implicit {
		a.add("teller", 0)
	}
	a.write("teller", 0, "three")
	a.commitOffset("teller", "g", 0, 9)
	a.stableOffsets("g")
	a.end("teller", false)
	a.stableOffsets("g")
	a.offset("g", 0, true)
	a.read(0)

	// An offset sent after its transaction has ended is not carried into the next one.
	if !a.implicit {
		a.sendOffset("teller", "g", 0, 9)
		a.offset("g", 0, true)
	}

	// If two transactions commit an offset for one partition, the one sent last wins, whichever ends
	// first.
	a.initProducer("clerk", "branch", time.Minute, nil)
	for i, order := range [][]string{{"teller", "clerk"}, {"clerk", "teller"}} {
		a.commitOffset("teller", "g", 1, int64(10*i+1))
		a.commitOffset("clerk", "g", 1, int64(10*i+2))
		for _, name := range order {
			a.end(name, true)
		}
		a.offset("g", 1, true)
	}

	// A new producer with the same transactional ID fences the old one and aborts its transaction.
	if !a.implicit {
		a.add("teller", 1)
	}
	a.write("teller", 1, "four")
	a.initProducer("successor", "bank", time.Minute, nil)
	a.read(1)
	a.write("teller", 1, "five")
	if !a.implicit {
		a.add("teller", 1)
	}
	a.end("teller", true)
	a.commitOffset("teller", "g", 0, 11)
	a.initProducer("teller again", "bank", time.Minute, a.producers["teller"])
	a.initProducer("successor again", "bank", time.Minute, a.producers["successor"])

	// A forged producer ID, and an unknown transactional ID.
	a.producers["forged"] = &txnProducer{a.topic + "bank", 1 << 40, 0, map[int32]int32{}}
	a.producers["unknown"] = &txnProducer{a.topic + "nobody", a.producers["successor"].pid, 0, map[int32]int32{}}
	for _, name := range []string{"forged", "unknown"} {
		a.add(name, 0)
		a.end(name, true)
	}
	a.commitOffset("forged", "g", 0, 13)
	a.read(0)
}

// The scenario produces the same transcript on Apache Kafka 4.4 and on barnabas, with and without
// KIP-890.
func TestTransactionsLikeKafka44(t *testing.T) {
	kafka := reference.Kafka44(t)
	for name, implicit := range map[string]bool{"before KIP-890": false, "KIP-890": true} {
		t.Run(name, func(t *testing.T) {
			f := startReal(t, nil)
			f.raiseLevel(t)
			var result [2]string
			for i, c := range []*client{dialKafka(t, kafka), f.dial(t)} {
				a := &txnScenario{t: t, c: c, topic: strconv.FormatBool(implicit), implicit: implicit, producers: map[string]*txnProducer{}}
				createTopic(c, 5, a.topic, 2, 1, nil)
				awaitLeader(c, a.topic, 2)
				meta := kmsg.NewPtrMetadataRequest()
				meta.Version, meta.Topics = 12, []kmsg.MetadataRequestTopic{{Topic: &a.topic}}
				a.topicID = roundTrip[*kmsg.MetadataResponse](c, meta).Topics[0].TopicID
				awaitCoordinators(c)
				for _, id := range []string{"bank", "branch", "nobody"} { // Kafka loads each ID's coordinator partition separately
					waitFor(t, func() bool { return a.describe(a.topic+id).ErrorCode == kerr.TransactionalIDNotFound.Code })
				}
				a.play()
				result[i] = strings.Join(a.lines, "\n")
			}
			if result[0] != result[1] {
				t.Errorf("Kafka 4.4:\n%s\n\nours:\n%s", result[0], result[1])
			}
		})
	}
}
