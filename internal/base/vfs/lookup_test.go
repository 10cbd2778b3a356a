package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLookupAgreesWithStat(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(file, []byte("content"), 0o600), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{dir, file, link} {
		want, err := EntryOf(OS().Stat(name))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := OS().Lookup(name); err != nil || got != want {
			t.Errorf("Lookup(%s) = %+v, %v, want %+v", name, got, err, want)
		}
	}
	if _, err := OS().Lookup(filepath.Join(dir, "missing")); !errors.Is(err, ErrNotExist) {
		t.Errorf("a missing file gives %v, want ErrNotExist", err)
	}
}
