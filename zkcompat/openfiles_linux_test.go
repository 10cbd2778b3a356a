package zkcompat

import (
	"os"
	"testing"
)

func TestOpenFilesAreCountedWithoutListingThem(t *testing.T) {
	const files = 200
	for range files {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
	}
	var count int
	var err error
	allocations := testing.AllocsPerRun(10, func() { count, err = countOpenFiles(descriptorDir) })
	if err != nil || count < files {
		t.Fatalf("counted %d of at least %d files: %v", count, files, err)
	}
	if info, err := os.Stat(descriptorDir); err != nil || info.Size() == 0 {
		t.Skip("this kernel does not report the number of descriptors")
	}
	if allocations >= files {
		t.Errorf("%v allocations to count %d files", allocations, count)
	}
}

// Like descriptorDir before Linux 6.2, this directory has the size 0.
func TestOpenFilesAreListedIfTheKernelDoesNotCountThem(t *testing.T) {
	const dir = "/proc/self/ns"
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if count, err := countOpenFiles(dir); err != nil || count != len(entries) {
		t.Errorf("counted %d of %d entries: %v", count, len(entries), err)
	}
}
