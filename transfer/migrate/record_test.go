package migrate

import (
	"errors"
	"testing"
)

func TestAbortedSwitchDoesNotUndoARollback(t *testing.T) {
	for _, p := range []phase{exported, rolledBack} {
		h := hostIn(t, p)
		h.record.Provisional = true
		noError(t, errors.Join(h.enter(p), h.load()))
		expectEqual(t, h.record.Phase, p)
	}
}

func TestWriteWithoutAFileNameLeavesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	err := writePacked("", "value")
	if err == nil || exists(".tmp") {
		t.Errorf("error %v; left a temporary file: %t", err, exists(".tmp"))
	}
}
