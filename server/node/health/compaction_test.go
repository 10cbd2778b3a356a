package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestUncleanableLogsGetTheRemedyForTheirError(t *testing.T) {
	logs := slices.Repeat([]partition.Uncleanable{{Topic: "t", Partition: 3, Err: partition.ErrStorage}}, 7)
	logs[0].Err = record.ErrInvalidRecord
	findings := describeUncleanable(logs)
	if len(findings) != maxUncleanableFindings+1 {
		t.Fatalf("got %q", findings)
	}
	for i, want := range map[int]string{0: "t-3 keeps failing, so its log grows: invalid record. That batch", 1: "Free disk space", 5: "2 more"} {
		if !strings.Contains(findings[i], want) {
			t.Errorf("got %q, want %q", findings[i], want)
		}
	}
	if findings := describeUncleanable(nil); findings != nil {
		t.Errorf("got %q without a failure", findings)
	}
}
