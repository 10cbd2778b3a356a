package switchover

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNewAttemptMayFollowNoneOrAFinishedOne(t *testing.T) {
	for _, last := range []Phase{"", Aborted, Committed} {
		j := AgentDir(t.TempDir())
		must(t, j.write(statusFile, State{Phase: last}))
		status, err := j.Status()
		if status.Phase != last {
			t.Errorf("got %+v, %v; want the phase %q", status, err, last)
		}
		must(t, os.Mkdir(j.path(lockFile), 0o700)) // so that no agent starts
		expectError(t, j.Begin(t.Context(), &Job{}), lockFile)
	}
}

// The kernel resolves ".." after a symbolic link, whereas filepath.Dir does not. The change therefore
// succeeds, and only the sync of its directory fails.
func TestMarkersAreSyncedWhenCreatedAndRemoved(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "real", "logs"), 0o700))
	must(t, os.Symlink(filepath.Join(dir, "real", "logs"), filepath.Join(dir, "link")))
	marker := dir + "/link/../logs/marker"
	expectError(t, createMarker(marker), filepath.Join(dir, "logs"))
	expectError(t, remove(marker), filepath.Join(dir, "logs"))
}
