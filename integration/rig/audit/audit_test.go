package audit

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestHealthLedger(t *testing.T) {
	// Each character lasts 5 s. The partition works in "."; otherwise health is green, red or absent.
	for history, violation := range map[string]bool{
		"..........": false, ".ggggg.ggggg": false, ".rrrrrrrrrr": false, ".rrrrrrrggg.": false, ".-------ggg.": false, ".grgrgrgrgrg": false,
		".gggggg": true, "ggggggg": true, ".rrrrggggg": true,
	} {
		ledger, now, found := NewHealthLedger(OutageLimit), time.Now(), false
		for _, step := range history {
			now = now.Add(5 * time.Second)
			ledger.Attempted("read t-0", step == '.', now)
			if step != '-' && ledger.Reported(step != 'r', now) != nil {
				found = true
			}
		}
		if found != violation {
			t.Errorf("%s: violation %v", history, found)
		}
	}
}

func TestDivergedStatesAreDetected(t *testing.T) {
	hashes := func(dir string, each func(id.Index, id.Term, uint64)) error {
		each(1, 1, 10)
		each(2, map[string]id.Term{"deposed": 1, "valid": 2, "diverged": 2}[dir], uint64(len(dir)))
		return nil
	}
	if err := sameStates([]string{"valid", "deposed", "valid"}, hashes); err != nil {
		t.Error(err)
	}
	if sameStates([]string{"valid", "valid", "diverged"}, hashes) == nil {
		t.Error("different state hashes at the same entry were not detected")
	}
}
