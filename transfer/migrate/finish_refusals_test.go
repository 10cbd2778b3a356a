package migrate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// zooKeeperHost returns a host without a broker whose node has served, and the directory of its snapshot.
func zooKeeperHost(t *testing.T, shared bool) (*Host, string) {
	h := hostIn(t, started)
	dir := filepath.Join(h.disks[0].source, "version-2")
	putFile(t, "znodes", dir, "snapshot.1")
	putFile(t, "", dir, "notes")
	putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
	h.ZooKeeperOnly = true
	h.record.ZooKeeperDirs = []string{dir}
	h.record.SharedEnsemble = shared
	noError(t, h.enter(started))
	return h, dir
}

func TestFinishRefusesBesideZooKeeper(t *testing.T) {
	h, _ := zooKeeperHost(t, false)
	h.Config.ZooKeeperListen = openPort(t).String()
	expectRefusal(t, h, h.finishConfirmed, "ZooKeeper is running")
}

func TestFinishKeepsTheFilesOfASharedEnsemble(t *testing.T) {
	for shared, want := range map[bool][]string{false: {"notes"}, true: {"notes", "snapshot.1"}} {
		h, dir := zooKeeperHost(t, shared)
		_, err := h.finishConfirmed(t.Context())
		noError(t, err)
		expectEqual(t, listDir(t, dir), want)
		expectEqual(t, listDir(t, h.disks[0].source, "a-0"), []string{segment})
	}
}

func TestFinishKeepsWhatTheNodeLacks(t *testing.T) {
	h := hostIn(t, started)
	first, outside, added := h.disks[0].source, t.TempDir(), t.TempDir()
	putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
	putFile(t, "linked", outside, segment)
	putFile(t, "kafka", added, "b-0", segment)
	noError(t, os.Symlink(outside, filepath.Join(first, "linked-0")))
	st, err := h.stamp()
	st.Kept = []string{"a-0/" + segment} // as after --exclude-corrupt
	noError(t, errors.Join(err, writeJSON(h.file(stampFile), st)))
	putFile(t, "kafka and more", h.disks[1].source, "b-0", segment)
	putFile(t, "", outside, "notes")

	_, err = reopenHost(t, append(h.logDirs(), added)...).finishConfirmed(t.Context())
	noError(t, err)
	expectEqual(t, listDir(t, first, "a-0"), []string{segment})
	expectEqual(t, listDir(t, h.disks[1].source, "b-0"), []string{segment})
	expectEqual(t, listDir(t, added, "b-0"), []string{segment})
	expectEqual(t, listDir(t, outside), []string{segment, "notes"})
}

func TestCommandsRefuseWithoutAUsableRecord(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "metadata", h.disks[0].data(raftDir, "log"))
	for content, refusal := range map[string]string{"{": "cannot read the state", `{"version":99,"phase":"rolled-back"}`: "has version 99"} {
		putFile(t, content, h.file(recordFile))
		expectRefusal(t, h, h.finishConfirmed, refusal)
	}
	noError(t, errors.Join(os.Remove(h.file(recordFile)), h.load()))
	expectRefusal(t, h, h.Rollback, "no migration in progress")
	expectRefusal(t, h, h.Adopt, "restore that file")
}
