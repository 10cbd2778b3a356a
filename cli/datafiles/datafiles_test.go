package datafiles

import (
	"archive/tar"
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const segment = "partitions/t-0/0.log"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, root, content string, names ...string) string {
	t.Helper()
	for _, name := range names {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(root, name), []byte(content), 0o600))
	}
	return root
}

func wantSegment(t *testing.T, root, want string) {
	t.Helper()
	if got, err := os.ReadFile(filepath.Join(root, segment)); string(got) != want {
		t.Fatalf("%s holds %q, want %q: %v", root, got, want, err)
	}
}

func apply(operation func(*Path) (string, error), name ...string) (string, error) {
	p, err := Open(filepath.Join(name...), slog.Default())
	if err != nil {
		return "", err
	}
	defer p.Close()
	return operation(p)
}

func remove(p *Path) (string, error) { return "", p.Delete() }

func TestDataIsNeverReplacedOrDeletedInPlace(t *testing.T) {
	root := write(t, t.TempDir(), "old", identityFile, segment)
	old, err := apply((*Path).SetAside, root)
	must(t, err)
	write(t, root, "new", identityFile, segment)
	for _, name := range []string{".", "partitions/t-0", segment} {
		if _, err := apply((*Path).PutBack, old, name); err == nil {
			t.Errorf("%s was put back over newer data", name)
		}
		if _, err := apply(remove, root, name); err == nil {
			t.Errorf("%s was deleted without being set aside", name)
		}
	}
	newer, err := apply((*Path).SetAside, root)
	must(t, err)
	wantSegment(t, newer, "new")
	_, err = apply(remove, newer)
	must(t, err)
	_, err = apply((*Path).PutBack, old)
	must(t, err)
	wantSegment(t, root, "old")
	if exists(filepath.Join(root, holdingArea)) {
		t.Error("the holding area was not emptied")
	}
}

func TestMetadataLogIsNotALogDirectory(t *testing.T) {
	root := write(t, t.TempDir(), "x", identityFile, "raft/"+lockFile, "raft/vote")
	moved, err := apply((*Path).SetAside, root, raftDir)
	must(t, err)
	if exists(filepath.Join(root, raftDir)) {
		t.Errorf("the metadata log was moved into itself, to %s", moved)
	}
	_, err = apply((*Path).PutBack, moved)
	must(t, err)
}

func TestFilesOfOtherProcessesStay(t *testing.T) {
	const stray = "partitions/t-0.epoch-1-stray"
	root := write(t, t.TempDir(), "x", identityFile, segment, stray+"/0.log")
	broker, err := vfs.OS().Lock(filepath.Join(root, lockFile))
	must(t, err)
	defer broker.Close()
	kafka, unrelated := write(t, t.TempDir(), "broker.id=1", identityFile), write(t, t.TempDir(), "x", "notes")
	for _, name := range []string{root, root + "/partitions/t-0", kafka, unrelated} {
		if _, err := apply((*Path).SetAside, name); err == nil {
			t.Errorf("%s was moved", name)
		}
	}
	moved, err := apply((*Path).SetAside, root, stray)
	must(t, err)
	if _, err := apply((*Path).PutBack, moved); err == nil {
		t.Error("a directory was put back under a running broker")
	}
}

func TestImportAcceptsOnlyCompleteLocalArchives(t *testing.T) {
	var whole bytes.Buffer
	_, err := apply(func(p *Path) (string, error) { return "", p.Export(t.Context(), &whole) }, write(t, t.TempDir(), "x", identityFile, segment))
	must(t, err)
	var invalid [][]byte
	for size := 0; size < whole.Len(); size += 256 {
		invalid = append(invalid, whole.Bytes()[:size])
	}
	for _, header := range []tar.Header{{Name: "../outside"}, {Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."}} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		must(t, w.WriteHeader(&header))
		must(t, w.Close())
		invalid = append(invalid, b.Bytes())
	}
	root := t.TempDir()
	load := func(archive []byte) (string, error) {
		return apply(func(p *Path) (string, error) { return p.Import(t.Context(), bytes.NewReader(archive)) }, root)
	}
	for i, archive := range invalid {
		_, err := load(archive)
		if left, _ := os.ReadDir(filepath.Join(root, holdingArea)); err == nil || len(left) > 0 {
			t.Fatalf("invalid archive %d left %v: %v", i, left, err)
		}
	}
	batch, err := load(whole.Bytes())
	must(t, err)
	wantSegment(t, batch, "x")
}
