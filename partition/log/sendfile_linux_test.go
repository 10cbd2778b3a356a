package log

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// What has left memory is read and checked before it is sent from its file again.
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
	must(t, unix.Fadvise(int(f.Fd()), 300<<10, 0, unix.FADV_DONTNEED)) // the end, which the system would read ahead
	from := Fetch{MaxBytes: 100 << 10, UpTo: All}
	if s := l.Stretch(from); s != nil {
		t.Error("the system reads what has left memory, and nobody checks it")
	}
	_, err = l.Read(Fetch{MaxBytes: 400 << 10, UpTo: All})
	must(t, err)
	if s := l.Stretch(from); s == nil {
		t.Error("what was read and checked again is not sent from its file")
	} else {
		s.Close()
	}
}
