package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// directory is a file:// store or a node's data directory. Tests find objects by their contents, so
// they do not depend on the key layout.
type directory struct {
	t    *testing.T
	fs   vfs.FS
	path string
}

func newDirectory(t *testing.T) directory { return directory{t, vfs.OS(), testtool.Folder(t)} }

func (d directory) settings() properties {
	return properties{"object.storage.url": "file://" + filepath.ToSlash(d.path)}
}

// files returns the contents of all files by path. It tolerates concurrent deletions.
func (d directory) files() map[string][]byte {
	d.t.Helper()
	all := map[string][]byte{}
	var visit func(path string) error
	visit = func(path string) error {
		info, err := d.fs.Stat(path)
		var names []string
		if err == nil && info.IsDir {
			names, err = d.fs.ReadDir(path)
		} else if err == nil {
			all[path], err = vfs.ReadFile(d.fs, path)
		}
		for _, name := range names {
			err = errors.Join(err, visit(filepath.Join(path, name)))
		}
		if errors.Is(err, vfs.ErrNotExist) || errors.Is(err, io.EOF) { // deleted or truncated meanwhile
			delete(all, path)
			return nil
		}
		return err
	}
	must(d.t, visit(d.path))
	return all
}

// holding returns the files that contain a record.
func (d directory) holding(r *kgo.Record) map[string][]byte {
	d.t.Helper()
	found := d.files()
	maps.DeleteFunc(found, func(_ string, data []byte) bool { return !bytes.Contains(data, r.Value) })
	return found
}

// awaitGone waits until no file contains a record.
func (d directory) awaitGone(r *kgo.Record) {
	d.t.Helper()
	eventually(d.t, func() error {
		if found := d.holding(r); len(found) > 0 {
			return fmt.Errorf("%s is still in %q", locate(r), slices.Sorted(maps.Keys(found)))
		}
		return nil
	})
}

// corrupt flips a bit of a record in every object that has it.
func (d directory) corrupt(r *kgo.Record) (undo func()) {
	d.t.Helper()
	return d.change(r, func(path string, data []byte) error {
		data[bytes.Index(data, r.Value)] ^= 1
		return os.WriteFile(path, data, 0o600)
	})
}

// remove deletes every object that has a record.
func (d directory) remove(r *kgo.Record) (undo func()) {
	d.t.Helper()
	return d.change(r, func(path string, _ []byte) error { return os.Remove(path) })
}

func (d directory) change(r *kgo.Record, edit func(path string, data []byte) error) (undo func()) {
	d.t.Helper()
	found := d.holding(r)
	if len(found) == 0 {
		d.t.Fatalf("no object has %s", locate(r))
	}
	for path, data := range found {
		must(d.t, edit(path, bytes.Clone(data)))
	}
	return func() {
		for path, data := range found {
			must(d.t, os.WriteFile(path, data, 0o600))
		}
	}
}
