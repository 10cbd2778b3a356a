package state

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A client of a migration that was rolled back must not find its session ID in use after the next one.
func TestMigrationsIssueDifferentSessionIDs(t *testing.T) {
	firstID := func(at time.Time) int64 {
		s := NewImporter(ImportHeader{ClusterID: "c", Term: 1, WallMs: at.UnixMilli()}).Finish()
		return s.znodesOwner.createSession(&statepb.CreateSession{Password: make([]byte, 16), TimeoutMs: 6000}).Value
	}
	at := time.Date(2027, 1, 4, 6, 0, 0, 0, time.UTC)
	first, second := firstID(at), firstID(at.Add(time.Second))
	if second-first < 1_000_000 {
		t.Errorf("the first IDs are %#x and %#x", first, second)
	}
	if recovered := firstSession + newCounterBase(0, at.Add(time.Second)).number(0); recovered < second {
		t.Errorf("a recovery would continue at %#x, below %#x", recovered, second)
	}
	if got := firstID(time.Unix(0, 0)); got != firstSession+1 {
		t.Errorf("with a clock that is behind, the first ID is %#x", got)
	}
}
