package migrate

import (
	"errors"
	"io/fs"
	"testing"
)

func TestPreviewOfAHostWithoutLogsToExportReadsNoMetadata(t *testing.T) {
	for p, zooKeeperOnly := range map[phase]bool{adopted: false, started: true} {
		h := hostIn(t, p)
		h.ZooKeeperOnly = zooKeeperOnly
		report, err := h.PreviewRollback(t.Context())
		noError(t, err)
		expectMentions(t, report, "no logs to export")
	}
}

func TestPreviewGivesUpOnMissingMetadata(t *testing.T) {
	_, err := hostIn(t, started).PreviewRollback(t.Context())
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a missing file", err)
	}
}

func TestPreviewChangesNoFile(t *testing.T) {
	h, z := loneBroker(t)
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	before := contentsOf(t, h)
	report, err := h.PreviewRollback(t.Context())
	noError(t, err)
	noError(t, report.Findings.Err())
	expectEqual(t, report.Replicas, 1)
	expectEqual(t, contentsOf(t, h), before)
	expectEqual(t, z.Written(), nil)
}
