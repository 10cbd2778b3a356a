package verify

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

func TestOtherViolationsDoNotHideALoss(t *testing.T) {
	faults := append(slices.Repeat([]check.Fault{{Rule: "mark fell"}}, 100), check.Fault{Rule: "lost", What: "a record"})
	if text := (Verdict{Faults: faults}).String(); !strings.Contains(text, "101\n  lost: a record") {
		t.Error(text)
	}
}
