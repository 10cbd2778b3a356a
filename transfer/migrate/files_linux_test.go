package migrate

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// expectSyncAfter checks that change adds or removes an entry of dir, and then opens dir to sync it.
func expectSyncAfter(t *testing.T, dir string, change func() error) {
	t.Helper()
	const changes = unix.IN_DELETE | unix.IN_MOVE | unix.IN_CREATE
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	noError(t, err)
	defer unix.Close(fd)
	_, err = unix.InotifyAddWatch(fd, dir, changes|unix.IN_OPEN)
	noError(t, err)
	noError(t, change())
	events := make([]byte, 1<<16)
	n, err := unix.Read(fd, events)
	noError(t, err)
	var changed, synced bool
	for events = events[:n]; len(events) > 0; {
		var e unix.InotifyEvent
		_, err := binary.Decode(events, binary.NativeEndian, &e)
		noError(t, err)
		events = events[unix.SizeofInotifyEvent+e.Len:]
		switch {
		case e.Mask&changes != 0:
			changed = true
			synced = false
		case e.Len == 0: // the event concerns dir itself
			synced = true
		}
	}
	if !changed || !synced {
		t.Errorf("%s was changed: %v, and then synced: %v", dir, changed, synced)
	}
}

func TestChangedDirectoriesAreSynced(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for _, name := range []string{"a", "b", "c"} {
		putFile(t, "", from, name)
	}
	expectSyncAfter(t, from, func() error { return moveAll([]string{filepath.Join(from, "a")}, to) })
	expectSyncAfter(t, to, func() error { return moveAll([]string{filepath.Join(from, "b")}, to) })
	expectSyncAfter(t, from, func() error { return removeAll([]string{filepath.Join(from, "c")}) })
	expectSyncAfter(t, to, func() error { return writeJSON(filepath.Join(to, "record"), 1) })
	expectSyncAfter(t, to, func() error { return writePacked(filepath.Join(to, "decision"), 1) })
	expectSyncAfter(t, to, func() error { return switchover.SetStartGuard(to) })
}

// A pipe accepts the text, and then fails the sync.
func TestOverwrittenCheckpointIsSynced(t *testing.T) {
	file := filepath.Join(t.TempDir(), logStartFile)
	noError(t, unix.Mkfifo(file, 0o600))
	reader, err := os.OpenFile(file, os.O_RDWR, 0)
	noError(t, err)
	defer reader.Close()
	expectError(t, overwrite(file, "0\n0\n"), "sync "+file)
}
