package journal

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// fillFile commits megabytes of small appends to one journal file.
func fillFile(d *disk, f vfs.File, megabytes int) {
	d.tuner.resize(Sizes{Due: 64 << 20, Limit: 64 << 20})
	for range 8 * megabytes {
		d.commit(f, strings.Repeat("v", fastAppend))
	}
}

func TestReplayDoesNotReadWhatAnEarlierBurstLeft(t *testing.T) {
	d := newDisk(t)
	fillFile(d, d.create(0), 10)
	must(t, d.Rotate())
	d.commit(d.create(1), "recent")
	d = d.cutPower()
	read := 0
	d.setHook(func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt {
			read += op.Len
		}
		return nil
	})
	wantContent(t, d.replay(), 1, "recent")
	if read > 5<<20 || d.FoundCorruption() {
		t.Errorf("read %d bytes; corrupt is %t", read, d.FoundCorruption())
	}
}

func TestReplayFindsFramesBehindALongCorruptRange(t *testing.T) {
	d := newDisk(t)
	fillFile(d, d.create(0), 4)
	d.commit(d.create(1), "behind")
	d = d.cutPower()
	d.overwrite(root+"/"+fileNames[0], firstFrame, strings.Repeat("x", 3<<20))
	wantContent(t, d.replay(), 1, "behind")
	if !d.FoundCorruption() {
		t.Error("the corruption was not reported")
	}
}
