package lagwatch

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition"
)

// Records arrive in bursts, at any moment between two samples. Each has its offset as its leader epoch.
func TestArrivalsAroundATimeAreBounds(t *testing.T) {
	random := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	var a arrivals
	var arrived []time.Duration
	now := 900 * time.Millisecond
	for range 2000 {
		if random.IntN(50) == 0 {
			now += time.Duration(random.IntN(1000)) * sampleInterval
		}
		arrived = append(arrived, now+1+time.Duration(random.Int64N(int64(sampleInterval))))
		now += sampleInterval
		a.add(now, 0, id.Offset(len(arrived)), id.LeaderEpoch(len(arrived)-1))
	}
	for _, at := range arrived {
		for _, at := range []time.Duration{at, at + 1} {
			got := a.around(now, at)
			if last := got.OlderBelow - 1; last >= 0 {
				if arrived[last] >= at || got.Epoch != id.LeaderEpoch(last) {
					t.Fatalf("at %v: %+v, but offset %d arrived at %v", at, got, last, arrived[last])
				}
			}
			if first := int(got.OlderBelow); first < len(arrived) && at-arrived[first] > got.Early {
				t.Fatalf("at %v: %+v, but offset %d arrived at %v", at, got, first, arrived[first])
			}
			if got.NewerFrom < id.Offset(len(arrived)) && arrived[got.NewerFrom] < at {
				t.Fatalf("at %v: %+v, but that offset arrived at %v", at, got, arrived[got.NewerFrom])
			}
			if got.Early > (now-at)/resolution+2*sampleInterval {
				t.Fatalf("%v ago is known only to within %v", now-at, got.Early)
			}
		}
	}
}

func TestRecordsThatArrivedUnseenAreNotCalledNewer(t *testing.T) {
	a := arrivals{unseenBelow: 100}
	a.add(time.Hour, 0, 100, 0)
	if got := a.around(2*time.Hour, time.Minute); got.OlderBelow != 0 || got.SampledFrom != 100 || got.NewerFrom != 100 {
		t.Errorf("before the first sample: %+v", got)
	}
	if got := a.around(2*time.Hour, 90*time.Minute); got.OlderBelow != 100 {
		t.Errorf("after the first sample: %+v", got)
	}
}

func TestArrivalsBelongToOneTopicID(t *testing.T) {
	w := newWorld(t)
	w.replica.LastEpoch = 7
	w.write(150)
	w.pass(2 * sampleInterval)
	tp := w.replica.TopicPartition
	if got := w.tracker.arrivalsAround(tp, w.replica.TopicID, w.now, w.now); got.OlderBelow != 150 || got.Epoch != 7 {
		t.Errorf("%+v", got)
	}
	if got := w.tracker.arrivalsAround(tp, id.TopicID{1}, w.now, w.now); got != partition.NoArrivals {
		t.Errorf("a recreated topic: %+v", got)
	}
	if got := w.tracker.arrivalsAround(id.TopicPartition{Topic: "new"}, id.TopicID{1}, w.now, w.now); got != partition.NoArrivals {
		t.Errorf("a topic without samples: %+v", got)
	}
}
