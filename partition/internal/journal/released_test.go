package journal

import (
	"archive/zip"
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The archive is a log directory of 0.5.0 after a power cut during a rotation. Its segments are
// empty, both journal files have frames, and one run is revoked.
func TestJournalOfAnEarlierReleaseReplays(t *testing.T) {
	archive, err := zip.OpenReader("testdata/0.5.0.zip")
	must(t, err)
	defer archive.Close()
	mem := vfs.NewMem(nil)
	for _, f := range archive.File {
		path := filepath.Join(root, f.Name)
		data, err := fs.ReadFile(archive, f.Name)
		must(t, errors.Join(err, vfs.EnsureDir(mem, filepath.Dir(path)), vfs.WriteFileAtomic(mem, path, data)))
	}
	wantContent(t, mem, 0, "")
	after := attach(t, mem).replay().cutPower()
	wantContent(t, after.mem, 0, "first second")
	wantContent(t, after.mem, 1, "other")
}
