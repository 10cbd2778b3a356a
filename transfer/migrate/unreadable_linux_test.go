package migrate

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
)

func TestSwapDoesNotMergeAnExportIntoAnUnreadableLog(t *testing.T) {
	plan := filefault.Plan{Spared: []string{`(stat|create|read|write|sync|mkdir|rename) .*`}, Tolerated: []string{".*"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := hostIn(t, exported)
		d := h.disks[1]
		noError(t, os.Mkdir(h.disks[0].work(exportDir), 0o700))
		putFile(t, "exported", d.work(exportDir, "b-0", segment))
		err := fault.During(h.newRollback().files.swap)
		if err != nil {
			noError(t, reopenHost(t, h.logDirs()...).newRollback().files.swap())
		}
		contents := contentsOf(t, h)
		expectEqual(t, contents[d.work(retiredDir, "0", "kafka", "b-0", segment)], "kafka")
		expectEqual(t, contents[filepath.Join(d.source, "b-0", segment)], "exported")
	})
}

// Advice to move the log away, without the cause, would hide a failing disk.
func TestRollbackNamesTheErrorThatKeepsALogInPlace(t *testing.T) {
	plan := filefault.Plan{Tolerated: []string{".*"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := hostIn(t, started)
		st, err := h.storedStamp()
		noError(t, err)
		_ = fault.During(func() error {
			_, err = h.newRollback().files.staying(st, map[string]disk{"a-0": h.disks[0], "b-0": h.disks[1]})
			return err
		})
		if err != nil && strings.Contains(err.Error(), "out of log.dirs") && !errors.Is(err, syscall.EIO) {
			t.Error(err)
		}
	})
}

func TestFinishKeepsALogWhoseSizeIsUnknown(t *testing.T) {
	// Only the operations on the log that was not adopted fail.
	plan := filefault.Plan{Spared: []string{`\w+ 00.(/([^o].*)?)?`}, Tolerated: []string{".*"}, Volatile: []string{".*/data"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := hostIn(t, started)
		d := h.disks[0]
		putFile(t, "cluster.id=c\n", d.data(metaFile))
		putFile(t, "only copy", d.source, "other-0", segment)
		_ = fault.During(func() error {
			_, err := h.Finish(t.Context(), confirmed)
			return err
		})
		expectEqual(t, listDir(t, d.source, "other-0"), []string{segment})
	})
}
