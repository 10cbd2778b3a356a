package migrate

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

func TestMountPointIsNeverSuperseded(t *testing.T) {
	var v inventory
	v.addFiles("/proc", nil, nil) // only compares its device with that of its parent
	expectEqual(t, v.superseded, nil)
}

func TestFinishDeletesEmptyLogsButNoNestedDirectory(t *testing.T) {
	h := hostIn(t, started)
	d := h.disks[0]
	putFile(t, "cluster.id=c\n", d.data(metaFile))
	putFile(t, "", d.source, "empty-0", segment)
	putFile(t, "only copy", d.source, "a-0", segment+".deleted", "notes")
	var node locks // a running node holds Kafka's lock
	defer node.release()
	noError(t, h.lockNode(&node))
	holdKafkasLock(t, d)
	_, err := h.finishConfirmed(t.Context())
	noError(t, err)
	expectEqual(t, exists(filepath.Join(d.source, "empty-0")), false)
	expectEqual(t, listDir(t, d.source, "a-0"), []string{segment + ".deleted"})
}

func TestFinishOfAZooKeeperHostCanBeRepeated(t *testing.T) {
	h, dir := zooKeeperHost(t, false)
	noError(t, os.Remove(filepath.Join(dir, "notes")))
	for range 2 {
		_, err := h.finishConfirmed(t.Context())
		noError(t, err)
		expectEqual(t, exists(dir), false)
	}
}

func TestOnlyRootsFilesChangeTheirOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	d := hostIn(t, started).disks[0]
	noError(t, os.Chown(d.work(stampFile), 7, 7))
	noError(t, d.chown(platform.Inode{UID: 9, GID: 9}))
	expectEqual(t, platform.Owner(d.work(stampFile)), 7)
	expectEqual(t, platform.Owner(d.work(recordFile)), 9)
}

func TestInventoryOfALogDirectory(t *testing.T) {
	d := hostIn(t, started).disks[0]
	putFile(t, "records", d.source, "gone-0.5f3a-delete", segment)
	putFile(t, "", d.source, "emptied-0", segment)
	putFile(t, "", d.source, "file-0")
	putFile(t, "", d.source, highWatermarkFile, "notes")
	putFile(t, "", d.home, segment)
	putFile(t, "a larger index", d.source, "a-0", "00000000000000000009.index") // not the last segment
	noError(t, os.Mkdir(filepath.Join(d.source, "cleared-0"), 0o700))
	tail := segment + " 5"
	st := stamp{Tails: map[string]string{"a-0": tail, "emptied-0": tail, "cleared-0": tail}}
	var v inventory
	noError(t, v.addLogDir(d.source, st))
	var want []string
	for _, name := range []string{"a-0", "cleared-0", "emptied-0", "gone-0.5f3a-delete", recoveryPointFile} {
		want = append(want, filepath.Join(d.source, name))
	}
	expectEqual(t, v, inventory{superseded: want})
}
