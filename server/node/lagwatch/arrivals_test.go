package lagwatch

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Writes come in bursts with idle hours between them.
func TestAgesStayWithinAFifthInBoundedMemory(t *testing.T) {
	random := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	type write struct {
		at    time.Duration
		first id.Offset
	}
	var a arrivals
	var writes []write
	var now time.Duration
	var end id.Offset
	for now < 365*24*time.Hour {
		now += sampleInterval
		if random.IntN(50) == 0 {
			now += time.Duration(random.IntN(10*3600)) * time.Second
		}
		writes = append(writes, write{now, end})
		end += id.Offset(1 + random.IntN(1000))
		a.add(now, 0, end, 0)
		if cap(a.spans) > 256 {
			t.Fatalf("room for %d spans after %v", cap(a.spans), now)
		}
	}
	for _, w := range writes {
		got, isLowerBound := a.age(now, w.first)
		if want := now - w.at; isLowerBound || (got-want).Abs() > want/resolution+time.Second {
			t.Fatalf("offset %d is %v old, not %v; lower bound: %v", w.first, want, got, isLowerBound)
		}
	}
	a.add(now, end, end, 0)
	if len(a.spans) > 0 {
		t.Errorf("%d spans remain of an empty log", len(a.spans))
	}
}

func TestTruncationForgetsArrivals(t *testing.T) {
	var a arrivals
	a.add(0, 0, 100, 0)
	a.add(time.Minute, 0, 50, 0)
	a.add(2*time.Minute, 0, 100, 0)
	if age, isLowerBound := a.age(3*time.Minute, 70); age != time.Minute || isLowerBound {
		t.Errorf("a rewritten offset is %v old; lower bound: %v", age, isLowerBound)
	}
	if _, isLowerBound := a.age(3*time.Minute, 20); !isLowerBound {
		t.Error("the age of an offset whose span was dropped counts as exact")
	}
}
