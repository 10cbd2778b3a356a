package adoption

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/platform"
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
