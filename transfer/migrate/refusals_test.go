package migrate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRefusedCommandsKeepBothSystemsLogs(t *testing.T) {
	finish := func(t *testing.T, h *Host) error {
		_, err := h.Finish(t.Context(), confirmed)
		return err
	}
	rollback := func(t *testing.T, h *Host) error {
		_, err := h.Rollback(t.Context())
		return err
	}
	discard := func(_ *testing.T, h *Host) error {
		_, err := h.Discard(confirmed)
		return err
	}
	declineDiscard := func(_ *testing.T, h *Host) error {
		_, err := h.Discard(func(string) error { return errors.New("declined") })
		return err
	}
	withFile := func(name string) func(*testing.T, *Host) {
		return func(t *testing.T, h *Host) { putFile(t, "", h.file(name)) }
	}
	withLock := func(lock func(*Site, *locks) error) func(*testing.T, *Host) {
		return func(t *testing.T, h *Host) {
			var held locks
			t.Cleanup(held.release)
			noError(t, lock(h.Site, &held))
		}
	}
	switching := func(t *testing.T, h *Host) {
		noError(t, os.Mkdir(filepath.Join(h.disks[0].source, "barnabas_switch_in_progress"), 0o755))
	}
	for name, c := range map[string]struct {
		phase   phase
		prepare func(*testing.T, *Host)
		command func(*testing.T, *Host) error
		refusal string
	}{
		"finish before the first start": {adopted, nil, finish, "has not served"},
		"finish during a rollback":      {started, withFile(rollbackFile), finish, "is incomplete"},
		"finish during a switch":        {started, switching, finish, "a switch is in progress"},
		"finish beside another command": {started, withLock((*Site).lockMigration), finish, "another migrate command"},
		"finish with a corrupt stamp":   {started, withFile(stampFile), finish, "is corrupt"},
		"rollback after finish":         {finished, nil, rollback, "is finished"},
		"rollback beside the node":      {adopted, withLock((*Site).lockNode), rollback, "barnabas is running"},
		"rollback of a partial start":   {adopted, withFile(adoptionFile), rollback, "was interrupted"},
		"discard beside the node":       {started, withLock((*Site).lockNode), discard, "barnabas is running"},
		"discard during a rollback":     {started, withFile(rollbackFile), discard, "already updated ZooKeeper"},
		"discard without consent":       {started, nil, declineDiscard, "declined"},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostIn(t, c.phase)
			d := h.disks[0]
			putFile(t, "cluster.id=c\n", d.data(metaFile))
			if c.prepare != nil {
				c.prepare(t, h)
			}
			expectError(t, c.command(t, h), c.refusal)
			expectEqual(t, reopenHost(t, h.logDirs()...).record.Phase, c.phase)
			expectEqual(t, listDir(t, d.source, "a-0"), []string{segment})
			expectEqual(t, listDir(t, d.data(partitionsDir, "a-0")), []string{segment})
		})
	}
}

func TestSwapRefusesToOverwriteALogThatWasNotAdopted(t *testing.T) {
	h := hostIn(t, exported)
	d := h.disks[0]
	putFile(t, "only copy", d.source, "new-0", segment)
	putFile(t, "exported", d.work(exportDir, "new-0", segment))
	expectError(t, h.newRollback().files.swap(), "is not the log that was adopted")
	content, err := os.ReadFile(filepath.Join(d.source, "new-0", segment))
	noError(t, err)
	expectEqual(t, string(content), "only copy")
}
