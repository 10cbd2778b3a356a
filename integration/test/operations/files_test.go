package operations

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// tree is a copy of a file or directory. It can move between the disks of virtual nodes.
type tree struct {
	content  []byte
	children map[string]tree // nil for a file
}

func readTree(fsys vfs.FS, path string) (tr tree, err error) {
	info, err := fsys.Stat(path)
	if err != nil {
		return tr, err
	}
	if !info.IsDir {
		tr.content, err = vfs.ReadFile(fsys, path)
		return tr, err
	}
	names, err := fsys.ReadDir(path)
	tr.children = map[string]tree{}
	for i := 0; err == nil && i < len(names); i++ {
		tr.children[names[i]], err = readTree(fsys, filepath.Join(path, names[i]))
	}
	return tr, err
}

func (tr tree) write(fsys vfs.FS, path string) error {
	if tr.children == nil {
		return vfs.WriteSecret(fsys, path, tr.content) // some files hold keys
	}
	err := vfs.EnsureDir(fsys, path)
	for name, child := range tr.children {
		err = errors.Join(err, child.write(fsys, filepath.Join(path, name)))
	}
	return err
}

// takeDir removes a directory of a stopped node and returns its content.
func takeDir(t *testing.T, n *harness.Node, dir string) tree {
	t.Helper()
	content, err := readTree(n.FS(), dir)
	if err = errors.Join(err, vfs.RemoveAll(n.FS(), dir)); err != nil {
		t.Fatal(err)
	}
	return content
}

// putDir replaces a directory of a stopped node.
func putDir(t *testing.T, n *harness.Node, dir string, content tree) {
	t.Helper()
	if err := errors.Join(vfs.RemoveAll(n.FS(), dir), content.write(n.FS(), dir)); err != nil {
		t.Fatal(err)
	}
}

// countReplicas returns how many partitions of a topic are in a log directory.
func countReplicas(t *testing.T, n *harness.Node, logDir, topic string) (count int) {
	t.Helper()
	names, err := n.FS().ReadDir(filepath.Join(logDir, "partitions"))
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, topic+"-") {
			count++
		}
	}
	return count
}
