package devcluster

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// configuredStore opens a cluster directory and returns the path in its object.storage.url.
func configuredStore(t *testing.T, c Config) string {
	t.Helper()
	d, err := open(c)
	if err != nil {
		t.Fatal(err)
	}
	d.close()
	text, err := os.ReadFile(d.node(1, configName))
	if err != nil {
		t.Fatal(err)
	}
	_, value, _ := strings.Cut(string(text), "\nobject.storage.url=")
	value, _, _ = strings.Cut(value, "\n")
	u, err := url.Parse(value)
	if err != nil {
		t.Fatal(err)
	}
	return u.Path
}

func TestObjectStoreMovesWithTheDirectory(t *testing.T) {
	dir, moved := filepath.Join(t.TempDir(), "50% #1"), filepath.Join(t.TempDir(), "moved")
	if got := configuredStore(t, Config{Dir: dir}); got != filepath.Join(dir, objectsName) {
		t.Errorf("a new cluster uses %q", got)
	}
	if err := os.Rename(dir, moved); err != nil {
		t.Fatal(err)
	}
	if got := configuredStore(t, Config{Dir: moved}); got != filepath.Join(moved, objectsName) {
		t.Errorf("a moved cluster uses %q", got)
	}
	if _, err := open(Config{Dir: moved, NoObjectStore: true}); err == nil || !strings.Contains(err.Error(), "--no-object-store") {
		t.Errorf("a flag without effect was accepted: %v", err)
	}
}

// Directories of earlier versions have the same manifest as those created without a store.
func TestExistingClusterGetsNoObjectStore(t *testing.T) {
	dir := t.TempDir()
	for _, without := range []bool{true, true, false} {
		if got := configuredStore(t, Config{Dir: dir, NoObjectStore: without}); got != "" {
			t.Errorf("the cluster uses %q", got)
		}
		if err := os.Remove(filepath.Join(dir, "1", configName)); err != nil {
			t.Fatal(err)
		}
	}
}
