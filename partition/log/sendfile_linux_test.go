package log

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Data evicted from the page cache must be verified by a Read before sendfile is used again.
func TestStretchAfterPageCacheEviction(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: 400 << 10}, now)
	must(t, err)
	defer func() { must(t, l.Close()) }()
	for l.LogEnd() < 10_000 {
		appendN(t, l, 40, 0)
	}
	f, err := os.Open(segmentPath(dir, 0, logSuffix))
	must(t, err)
	defer f.Close()
	must(t, f.Sync())
	must(t, unix.Fadvise(int(f.Fd()), 300<<10, 0, unix.FADV_DONTNEED)) // evict only the part that read-ahead would load
	from := Fetch{MaxBytes: 100 << 10, UpTo: All}
	if s := l.Stretch(from); s != nil {
		t.Error("sendfile would read unverified data from disk")
	}
	_, err = l.Read(Fetch{MaxBytes: 400 << 10, UpTo: All})
	must(t, err)
	if s := l.Stretch(from); s == nil {
		t.Error("sendfile is not used for reverified data")
	} else {
		s.Close()
	}
}
