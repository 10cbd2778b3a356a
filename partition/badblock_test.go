package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// badBlockRun is a partition with two transactional producers, and a model of their transactions.
type badBlockRun struct {
	*cluster
	t         *testing.T
	rng       *rand.Rand
	writers   []*writer
	open      map[*writer][]id.Offset
	committed map[id.Offset]bool // by the offsets of the records whose transaction has ended
}

func newBadBlockRun(t *testing.T, rng *rand.Rand, replicas int, segmentBytes int64) *badBlockRun {
	c := newCluster(t, replicas, Config{SegmentBytes: segmentBytes, IndexIntervalBytes: 200})
	c.createTopic("t", 1, []int32{1, 2, 3}[:replicas])
	return &badBlockRun{cluster: c, t: t, rng: rng, writers: []*writer{c.writer("a"), c.writer("b")}, open: map[*writer][]id.Offset{}, committed: map[id.Offset]bool{}}
}

// put writes one record with a key of its own, which compaction keeps unless it is aborted.
func (r *badBlockRun) put(w *writer) {
	tp := id.TopicPartition{Topic: "t"}
	h := idempotent(w.producer.ID, w.producer.Epoch, w.seq[tp])
	h.Transactional = true
	w.add("t", 0)
	var res AppendResult
	eventually(r.t, "a write", func() bool {
		item := AppendItem{Topic: "t", Records: keyValueWith(r.t, h, fmt.Sprint(w.id, w.seq[tp]), "v"), Version: 9, TransactionalID: w.id}
		res = r.leader("t", 0).m.Append(context.Background(), []AppendItem{item}, -1, 5*time.Second)[0]
		return res.Err == nil
	})
	w.seq[tp]++
	r.open[w] = append(r.open[w], res.BaseOffset)
}

func (r *badBlockRun) end(w *writer, commit bool) {
	if len(r.open[w]) == 0 {
		return
	}
	w.end(commit)
	eventually(r.t, "the marker", w.completed)
	for _, at := range r.open[w] {
		r.committed[at] = commit
	}
	r.open[w] = nil
}

func (r *badBlockRun) write(steps int) {
	for range steps {
		if w := r.writers[r.rng.IntN(2)]; r.rng.IntN(3) == 0 {
			r.end(w, r.rng.IntN(2) == 0)
		} else {
			r.put(w)
		}
	}
}

// zero overwrites some bytes of a broker's log, from a batch on.
func (r *badBlockRun) zero(b *broker, from storedBatch, bytes int) {
	f, err := b.disk.OpenRW(from.file)
	must(r.t, err)
	size, err := f.Size()
	must(r.t, err)
	_, err = f.WriteAt(make([]byte, min(bytes, int(size)-from.at)), int64(from.at))
	must(r.t, errors.Join(err, f.Sync(), f.Close()))
}

// restart crashes a broker. Its journal is applied first, so that it does not undo the corruption.
func (r *badBlockRun) restart(b *broker, whileDown func()) {
	b.keepsISR = true
	b.crash(r.rng, 1)
	b.emptyJournal()
	r.fence(b.id, true)
	whileDown()
	b.start()
}

// diverge lets a broker lead, and take a record that it has to truncate after a crash or an election.
func (r *badBlockRun) diverge(b *broker, crash bool) {
	r.waitISR("t", 0, len(r.brokers))
	r.elect("t", 0, b.id)
	if r.leader("t", 0) != b {
		return // it knows of its corruption
	}
	for _, other := range r.brokers {
		other.unreachable.Store(b.id, true)
	}
	time.Sleep(time.Second) // let the waiting fetches end
	b.produce("t", 0, 0, 0, keyValue(r.t, "unreplicated", "v"))
	time.Sleep(100 * time.Millisecond)
	if crash {
		r.restart(b, func() { r.leader("t", 0) })
	} else {
		r.elect("t", 0, b.id%3+1)
	}
	must(r.t, r.leader("t", 0).produce("t", 0, -1, time.Minute, keyValue(r.t, "later", "v")).Err)
	for _, other := range r.brokers {
		other.unreachable.Delete(b.id)
	}
}

// check reads each ended record at the leader, and returns the offsets for which it gets an error.
func (r *badBlockRun) check() (failed []id.Offset) {
	b := r.leader("t", 0)
	for at, committed := range r.committed {
		res := b.m.Fetch(context.Background(), &FetchRequest{Version: 12, MaxBytes: 1, Isolation: ReadCommitted,
			Items: []FetchItem{{Topic: "t", Offset: at, LeaderEpoch: -1, MaxBytes: 1}}})[0]
		if res.Err != nil || len(res.Records) == 0 {
			failed = append(failed, at)
			continue
		}
		batch := record.Batch(res.Records)
		aborted := slices.ContainsFunc(res.Aborted, func(a AbortedTransaction) bool { return a.ProducerID == batch.ProducerID() && a.First <= at })
		if delivered := batch.BaseOffset() == at && batch.Count() > 0 && !aborted; delivered != committed {
			r.t.Fatalf("broker %d, offset %d: delivered %t, committed %t", b.id, at, delivered, committed)
		}
	}
	slices.Sort(failed)
	return failed
}

// One replica of three has a zeroed or unreadable block. Whatever follows, consumers get the truth or an error, and in
// the end the truth.
func TestOneBadBlockDoesNotChangeTransactions(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(12) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, i))
				r := newBadBlockRun(t, rng, 3, []int64{1 << 20, 2000}[i%2])
				unreadable := i >= 8
				r.write(40)
				if unreadable {
					r.write(100) // for several blocks
				}
				victim := r.brokers[1]
				time.Sleep(15 * time.Second) // for a saved description
				victim.stop()
				r.fence(victim.id, true)
				if stored := storedBatches(t, victim); unreadable {
					victim.setUnreadable(stored[rng.IntN(len(stored))], true)
				} else {
					r.zero(victim, stored[rng.IntN(15)], 200)
				}
				victim.start()
				for step := range 6 {
					switch b := r.brokers[id.BrokerID(1+rng.IntN(3))]; rng.IntN(4) * min(step, 1) {
					case 0:
						r.diverge(victim, rng.IntN(2) == 0)
					case 1:
						r.restart(b, func() {})
					case 2:
						r.elect("t", 0, b.id)
					case 3:
						r.setConfig("t", "cleanup.policy", "compact")
						time.Sleep(20 * time.Second)
					}
					r.waitISR("t", 0, 3)
					r.elect("t", 0, victim.id)
					r.write(6)
					r.check()
				}
				for _, w := range r.writers {
					r.end(w, false)
				}
				eventually(t, "the victim to serve every record", func() bool {
					if r.partitionState("t", 0).Leader != victim.id {
						r.elect("t", 0, victim.id)
					}
					return r.leader("t", 0) == victim && len(r.check()) == 0
				})
			})
		})
	}
}

// The truncation finds the corruption, although nobody reads it.
func TestReplicaThatSkippedCorruptionIsRepairedBeforeItRejoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBadBlockRun(t, rand.New(rand.NewPCG(1, 1)), 3, 1<<20)
		r.write(40)
		time.Sleep(time.Second)
		victim := r.brokers[1]
		bad := storedBatches(t, victim)[3]
		victim.stop()
		r.fence(victim.id, true)
		r.zero(victim, bad, 200)
		victim.start()
		r.diverge(victim, false)
		time.Sleep(5 * time.Second)
		r.waitISR("t", 0, 3)
		if got := storedBatches(t, victim)[3]; !slices.Equal(got.Batch, bad.Batch) {
			t.Error("the replica is in sync with its corruption")
		}
	})
}

// A leader that may not know every open transaction writes no marker while another replica can take over.
func TestLeaderThatSkippedCorruptionLeavesMarkersToItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBadBlockRun(t, rand.New(rand.NewPCG(1, 1)), 2, 1<<20)
		w, victim := r.writers[0], r.brokers[1]
		r.put(w)
		r.cluster.write(3)
		time.Sleep(time.Second)
		only := storedBatches(t, victim)[0]
		r.zero(victim, only, len(only.Batch))
		replica := victim.m.replicas.Find(id.TopicPartition{Topic: "t"})
		r.brokers[2].unreachable.Store(victim.id, true)
		time.Sleep(time.Second) // let the waiting fetch end
		must(t, victim.produce("t", 0, 0, 0, batchOf(t, "unreplicated")).Err)
		_, err := replica.Status().Log.TruncateTo(4) // it forgets the transaction, and has yet to resign
		must(t, err)
		if _, err := replica.Transactions.AppendMarkers(func(*state.View, *log.Log) []log.Marker { return nil }); !errors.Is(err, ErrNotLeader) {
			t.Errorf("it confirms that no marker is missing: %v", err)
		}
	})
}

// The only replica has lost a commit marker. It reports that, and serves all but that transaction.
func TestSoleReplicaStaysAvailableWithoutAMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBadBlockRun(t, rand.New(rand.NewPCG(1, 1)), 1, 1<<20)
		a, b, only := r.writers[0], r.writers[1], r.brokers[1]
		for _, w := range []*writer{b, a, b, b} { // records at even offsets, markers at odd ones
			r.put(w)
			r.end(w, len(r.committed) != 2)
		}
		time.Sleep(2 * time.Second)
		r.restart(only, func() {
			marker := storedBatches(t, only)[3]
			r.zero(only, marker, len(marker.Batch))
		})
		for range 2 {
			r.put(b)
			r.end(b, true)
			if failed := r.check(); !slices.Equal(failed, []id.Offset{2}) {
				t.Errorf("offsets %v are not served, want only 2", failed)
			}
			if failure := fmt.Sprint(only.m.DescribeLogs()[0].Failure); !strings.Contains(failure, "corrupt from offset 3") {
				t.Errorf("failure: %s", failure)
			}
			r.restart(only, func() {})
		}
		request := adminapi.RepairRequest{Topic: "t", DryRun: true}
		plan, err := r.leader("t", 0).m.DropCorrupt(t.Context(), request)
		must(t, err)
		if !slices.Equal(plan.Undecided, []adminapi.OffsetRange{{First: 2, Last: 2}}) {
			t.Errorf("the repair names %v", plan.Undecided)
		}
		request.DryRun, request.Drop = false, plan.Drop
		_, err = only.m.DropCorrupt(t.Context(), request)
		must(t, err)
		r.committed[2] = false
		if failed, failure := r.check(), only.m.DescribeLogs()[0].Failure; len(failed) > 0 || failure != nil {
			t.Errorf("after the repair, offsets %v are not served; failure: %v", failed, failure)
		}
	})
}

// A start from a saved description leaves few index entries, and does not find the corruption.
func TestSoleReplicaServesTheBatchesBehindABadBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBadBlockRun(t, rand.New(rand.NewPCG(1, 1)), 1, 1<<20)
		only := r.brokers[1]
		r.cluster.write(400)
		time.Sleep(30 * time.Second)
		r.restart(only, func() { r.zero(only, storedBatches(t, only)[100], 20) })
		if err := r.leader("t", 0).fetch("t", 0, 150).Err; !errors.Is(err, ErrStorage) {
			t.Fatalf("the read that finds the corruption: %v", err)
		}
		if got, err := only.read("t", 0, 101); len(got) != 299 {
			t.Errorf("%d records behind the corruption: %v", len(got), err)
		}
	})
}
