package log

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestTrimPageCache(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: 1 << 30}, now)
	must(t, err)
	defer func() { must(t, l.Close()) }()
	for l.Size() < keptInPageCache+evictionStep {
		appendN(t, l, 1000, 0)
	}
	_, err = l.Sync()
	must(t, err)
	f, err := os.Open(segmentPath(dir, 0, logSuffix))
	must(t, err)
	defer f.Close()
	cached := func(from, to int64) bool { return platform.InMemory(int(f.Fd()), from, to) }
	hadTail := cached(evictionStep, l.Size())
	l.TrimPageCache()
	if cached(0, evictionStep) {
		t.Error("the start of the segment is still cached")
	}
	if hadTail && !cached(evictionStep, l.Size()) {
		t.Error("the tail was evicted")
	}
	if data, err := l.Read(Fetch{UpTo: All, MinOneBatch: true}); err != nil || len(data) == 0 {
		t.Errorf("read %d evicted bytes: %v", len(data), err)
	}
}
