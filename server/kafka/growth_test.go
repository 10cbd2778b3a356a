package kafka

import (
	"fmt"
	"testing"
)

func TestReserveIsForClientsThatAddedLittle(t *testing.T) {
	const limit = 64 << 20
	var l growthLedger
	leak, used := growthClient{Host: "a", ID: "job"}, limit
	l.Add(leak, limit/2, limit)
	for i := 0; l.Borrow(growthClient{Host: "b", ID: fmt.Sprint(i)}, 200, used, limit); i++ {
		used += 200
	}
	if used == limit || used > limit+limit/hostShare || len(l.added) > maxClients {
		t.Errorf("a host with ever new client IDs borrowed %d bytes, and left %d entries", used-limit, len(l.added))
	}
	if l.Borrow(leak, 200, used, limit) {
		t.Error("the client that filled the limit may borrow")
	}
	if !l.Borrow(growthClient{Host: "a", ID: "billing"}, 200, used, limit) {
		t.Error("another client on its host may not borrow")
	}
	if l.Borrow(growthClient{Host: "c"}, 200, limit+limit/reserveShare, limit) {
		t.Error("the reserve is unbounded")
	}
}
