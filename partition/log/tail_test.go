package log

import (
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// After a restart thousands of logs are compared at once. Those that are equal open no segment for it.
func TestTailNeedsNoDisk(t *testing.T) {
	for _, rolled := range []bool{false, true} {
		disk := vfs.NewMem(nil)
		l, _, err := openAgain(disk, "data/t-0", Config{})
		must(t, err)
		appendN(t, l, 3, 0)
		want := tailOf(readAll(t, l)[0])
		if rolled {
			must(t, l.Roll(now))
		}
		closing := CloseAll(disk, "data")
		must(t, closing.Close(l))
		must(t, closing.End())
		l, _, err = openAgain(vfs.WithFaults(disk, func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == logSuffix {
				t.Errorf("%s is read", op.Name)
			}
			return nil
		}), "data/t-0", Config{})
		must(t, err)
		if got := l.Tail(); got != want || l.Contradicts(want) {
			t.Errorf("the tail is %+v, want %+v", got, want)
		}
	}
}

// A start after a kill reads only the headers of what was durable. A changed checksum there must not have a follower cut off the good copy.
func TestDamagedTailContradictsNobody(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _, err := Open(disk, "data/t-0", Config{}, now)
	must(t, err)
	appendN(t, l, 1, 0)
	end, err := l.Sync()
	must(t, err)
	good := l.Tail()
	f, err := disk.OpenRW(segmentPath("data/t-0", 0, logSuffix))
	must(t, err)
	_, err = f.WriteAt([]byte{^byte(good.Sum)}, 20)
	must(t, err)
	l, _, err = Open(disk, "data/t-0", Config{DurableTo: end}, now)
	must(t, err)
	if own := l.Tail(); own.End != good.End || own == good || l.Contradicts(good) {
		t.Errorf("its tail is %+v, the good one %+v; it contradicts: %v", own, good, l.Contradicts(good))
	}
}
