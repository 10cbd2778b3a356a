package health

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestFailedReadsAreLoggedOnceAMinute(t *testing.T) {
	mem := vfs.NewMem(nil)
	disk := vfs.Tracked(mem)
	err := errors.Join(vfs.WriteFileAtomic(disk, "index", make([]byte, 9000)), mem.SetUnreadable("index", 5000, true))
	if err != nil {
		t.Fatal(err)
	}
	var reads failedReads
	for _, step := range []struct {
		at            time.Duration
		fails, logged bool
	}{{0, false, false}, {time.Second, true, true}, {time.Minute, true, false}, {2 * time.Minute, false, true}, {time.Hour, false, false}} {
		if step.fails {
			_, _ = vfs.ReadFile(disk, "index")
		}
		var out strings.Builder
		reads.log(slog.New(slog.NewTextHandler(&out, nil)), vfs.TrackerOf(disk), step.at)
		if strings.Contains(out.String(), `position=4096 error="read index: input/output error"`) != step.logged {
			t.Errorf("at %v, logged %q", step.at, &out)
		}
	}
}
