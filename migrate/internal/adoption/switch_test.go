package adoption

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyAnAbortedSwitchLosesItsNode(t *testing.T) {
	h := hostIn(t, started)
	fence := filepath.Join(h.disks[0].source, "barnabas_switch_in_progress")
	h.record.Provisional = true
	noError(t, errors.Join(h.enter(started), os.Mkdir(fence, 0o755)))
	_, err := h.Finish(t.Context(), confirmed)
	expectError(t, err, "a switch is in progress")
	expectError(t, h.releaseLinks(), "a switch is in progress")

	noError(t, os.Rename(fence, h.gate().Marker()))
	expectError(t, h.releaseLinks(), "already adopted")

	noError(t, errors.Join(os.Remove(h.gate().Marker()), h.load()))
	expectError(t, guardError(h), "has not been adopted")
	imported := h.disks[0].work(importDir, "a-0")
	putFile(t, "copy", imported, "00000000000000000009.log")
	noError(t, errors.Join(os.Link(filepath.Join(h.disks[0].source, "a-0", segment), filepath.Join(imported, segment)), h.releaseLinks()))
	expectEqual(t, listDir(t, imported), []string{"00000000000000000009.log"})
	expectEqual(t, listDir(t, h.disks[0].data()), []string{lockFile})
	expectEqual(t, listDir(t, h.disks[0].source, "a-0"), []string{segment})
}
