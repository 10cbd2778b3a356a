package limits

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

func TestLogFilesNameTheNeededLimit(t *testing.T) {
	if l := logFiles(usage.Limit{Used: 2000, Max: 1024}, 4096); !strings.Contains(l.Remedy, "from 4,096 to at least 12,288") {
		t.Errorf("with too few files: %q", l.Remedy)
	}
	if l := logFiles(usage.Limit{Used: 2000, Max: 3072}, 12288); l.NearlyFull() || strings.Contains(l.Remedy, "Raise") {
		t.Errorf("with the advised limit: %+v", l)
	}
}
