package partition

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

// datedLog is the partition t-0 of a sole broker, with one record in each batch.
type datedLog struct {
	*broker
	t   *testing.T
	log *log.Log
}

// untimed is the age that datedLog.write takes for a record without a timestamp.
const untimed time.Duration = -1

func newDatedLog(t *testing.T) datedLog {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	c.setConfig("t", "retention.ms", "-1")
	synctest.Wait()
	b := c.leader("t", 0)
	return datedLog{b, t, b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log}
}

// write appends records whose timestamps have these ages, and seals their segment.
func (d datedLog) write(ages ...time.Duration) {
	for _, age := range ages {
		r := record.Record{Timestamp: time.Now().Add(-age).UnixMilli(), Key: fmt.Append(nil, d.log.LogEnd()), Value: []byte("v")}
		if age == untimed {
			r.Timestamp = record.NoTimestamp
		}
		batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{r})
		must(d.t, err)
		must(d.t, d.produce("t", 0, -1, time.Minute, batch).Err)
	}
	must(d.t, d.log.Roll(time.Now().UnixMilli()))
	synctest.Wait()
}

func (d datedLog) age(base int, age time.Duration) {
	must(d.t, d.disk.SetModTime(filepath.Join(d.log.Dir(), fmt.Sprintf("%020d.log", base)), time.Now().Add(-age)))
}

func lookupOfAge(age time.Duration) ArrivalLookup {
	return ArrivalLookup{Topic: "t", Time: time.Now().Add(-age).UnixMilli(), Epoch: -1}
}

func fixedArrivals(a Arrivals) ArrivalsFunc {
	return func(id.TopicPartition, id.TopicID, time.Duration) Arrivals { return a }
}

func (d datedLog) want(what string, q ArrivalLookup, a Arrivals, offset id.Offset, precision arrival.Precision) {
	d.t.Helper()
	got, gotPrecision, err := d.m.OffsetByArrival(d.t.Context(), q, fixedArrivals(a))
	if got.Offset != offset || gotPrecision != precision || err != nil {
		d.t.Errorf("%s: offset %d, %+v, %v; want %d, %+v", what, got.Offset, gotPrecision, err, offset, precision)
	}
}

func TestOffsetByArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const h = time.Hour
		d := newDatedLog(t)
		d.write(untimed, untimed)
		d.write(9*h, untimed, untimed, untimed, 4*h) // offsets 2 to 6
		d.write(8 * h)
		d.age(0, 10*h)
		d.age(2, 3*h)
		byFile := func(doubtful int64) arrival.Precision {
			return arrival.Precision{Basis: arrival.FileTime, Doubtful: doubtful}
		}
		exact := arrival.Precision{}
		d.want("before all", lookupOfAge(11*h), NoArrivals, 0, byFile(2))
		d.want("a timestamp comes first", lookupOfAge(9*h), NoArrivals, 2, exact)
		d.want("in a mixed segment", lookupOfAge(5*h), NoArrivals, 3, byFile(3))
		d.want("just after a file's time", lookupOfAge(3*h-fileTimeSlack), NoArrivals, 3, byFile(5))
		d.want("a new file with old timestamps", lookupOfAge(2*h), NoArrivals, -1, exact)

		ahead := lookupOfAge(2 * h)
		ahead.ClientTime = time.Now().Add(3 * h).UnixMilli()
		d.want("a client whose clock is ahead", ahead, NoArrivals, 3, byFile(5))

		epoch := d.log.LatestEpoch()
		sampled := Arrivals{OlderBelow: 4, Epoch: epoch, NewerFrom: 5, Early: time.Minute}
		d.want("sampled", lookupOfAge(5*h), sampled, 4, arrival.Precision{Basis: arrival.Sampled, Doubtful: 1, Early: time.Minute})
		d.want("sampled too late", lookupOfAge(2*h), sampled, -1, exact)
		d.want("after a restart", lookupOfAge(5*h), Arrivals{SampledFrom: 5, NewerFrom: 5}, 3, byFile(2))
		d.want("rewritten since the sample", lookupOfAge(5*h), Arrivals{OlderBelow: 5, Epoch: epoch + 1}, 3, byFile(3))
		d.want("truncated since the sample", lookupOfAge(5*h), Arrivals{OlderBelow: 9, Epoch: epoch}, 3, byFile(3))

		if got, err := d.m.ListOffset("t", 0, lookupOfAge(5*h).Time, -1, ReadUncommitted); got.Offset != 6 || err != nil {
			t.Errorf("an application gets %+v, %v", got, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := d.m.OffsetByArrival(ctx, lookupOfAge(5*h), fixedArrivals(NoArrivals)); !errors.Is(err, context.Canceled) {
			t.Errorf("after a cancellation: %v", err)
		}
	})
}

func TestOffsetByArrivalInCompactedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatedLog(t)
		d.write(9*time.Hour, untimed)
		d.write(8 * time.Hour)
		d.age(2, 3*time.Hour)
		byFile := arrival.Precision{Basis: arrival.FileTime, Doubtful: 2}
		d.want("an uncompacted file that is newer than the next", lookupOfAge(2*time.Hour), NoArrivals, 1, byFile)
		_, err := d.log.Cleaner().Compact(t.Context(), log.CompactRules{UpTo: 2, Now: time.Now().UnixMilli(), MemoryBytes: 1 << 20, Work: func(int) error { return nil }})
		must(t, err)
		d.want("before the next file's time", lookupOfAge(4*time.Hour), NoArrivals, 1, byFile)
		d.want("after it", lookupOfAge(2*time.Hour), NoArrivals, -1, arrival.Precision{})
	})
}

// FirstUntimed pretends that no record from offset 3 on has a timestamp.
func (c *coldLog) FirstUntimed(_ context.Context, l tier.RemoteLog, _ int64) (id.Offset, bool, error) {
	first := max(l.Start, 3)
	return first, first < l.End && c.err() == nil, c.err()
}

func TestOffsetByArrivalInObjectStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newColdLog(t)
		c.evict(400, 11)
		d := datedLog{broker: c.leader("t", 0), t: t}
		afterRecords := ArrivalLookup{Topic: "t", Time: 5000, Epoch: -1} // finds the first marker
		marker, err := d.m.ListOffset("t", 0, afterRecords.Time, -1, ReadUncommitted)
		if marker.Offset != 3 || err != nil {
			t.Fatal(marker, err)
		}
		d.want("a timestamp comes first", afterRecords, NoArrivals, 3, arrival.Precision{})

		newest := c.maxTimestamp(tier.RemoteLog{End: c.end - 1})
		afterMarkers := afterRecords
		afterMarkers.Time = newest + 1
		byFile := arrival.Precision{Basis: arrival.FileTime, Doubtful: int64(c.end - 3)}
		d.want("evicted", afterMarkers, NoArrivals, 3, byFile)
		epoch := c.records(tier.RemoteLog{Start: 4, End: 5})[0].LeaderEpoch
		d.want("sampled", afterMarkers, Arrivals{OlderBelow: 5, Epoch: epoch}, 5, arrival.Precision{Basis: arrival.Sampled})
		d.want("rewritten since the sample", afterMarkers, Arrivals{OlderBelow: 5, Epoch: epoch + 1}, 3, byFile)

		c.failure.Store(new(errors.New("the store is down")))
		if got, _, err := d.m.OffsetByArrival(t.Context(), afterMarkers, fixedArrivals(NoArrivals)); !errors.Is(err, ErrStorage) {
			t.Errorf("without the store: %+v, %v", got, err)
		}
		afterMarkers.Time = newest + time.Hour.Milliseconds()
		d.want("a later time needs no store", afterMarkers, Arrivals{OlderBelow: 5, Epoch: epoch}, -1, arrival.Precision{})
	})
}
