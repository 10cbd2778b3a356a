package migrate

import (
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// enforcePermissions makes the modes of files apply to the test's goroutine, even if it runs as root.
func enforcePermissions(t *testing.T) {
	runtime.LockOSThread() // capabilities belong to a thread
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var held [2]unix.CapUserData
	noError(t, unix.Capget(&header, &held[0]))
	reduced := held
	reduced[0].Effective &^= 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	noError(t, unix.Capset(&header, &reduced[0]))
	t.Cleanup(func() {
		noError(t, unix.Capset(&header, &held[0]))
		runtime.UnlockOSThread()
	})
}

func TestStampSkipsADirectoryThatKafkaCannotRead(t *testing.T) {
	h := hostIn(t, started)
	noError(t, os.Mkdir(filepath.Join(h.disks[0].source, "backup-2024"), 0))
	enforcePermissions(t)
	st, err := h.stamp()
	noError(t, err)
	expectEqual(t, slices.Sorted(maps.Keys(st.Tails)), []string{"a-0", "b-0"})
}

// Only root can give the lock to the owner of the logs. The link makes root that owner.
func TestAnyUserCanLockLogsThatBelongToAnother(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.Symlink("/", filepath.Join(dir, highWatermarkFile)))
	var held locks
	defer held.release()
	noError(t, held.takeKafka(dir))
}

func TestMissingDirectoryRequiresNoParticularUser(t *testing.T) {
	noError(t, reopenHost(t, filepath.Join(t.TempDir(), "missing")).becomeOwner())
}
