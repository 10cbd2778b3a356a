package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
)

// The compiler ignores a function that it cannot find, so moving a package would silently lose its optimization.
func TestProfileNamesPackagesThatExist(t *testing.T) {
	const root = "../../.."
	data, err := os.ReadFile(root + "/cmd/barnabas/cpu.pprof")
	if err != nil {
		t.Fatal(err)
	}
	p, err := profile.ParseData(data)
	if err != nil {
		t.Fatal(err)
	}
	dirs := map[string]bool{}
	for _, function := range p.Function {
		if name, ours := strings.CutPrefix(function.Name, "github.com/barnabas-mq/barnabas/"); ours {
			dir, _, _ := strings.Cut(name, ".")
			dirs[dir] = true
		}
	}
	if len(dirs) == 0 {
		t.Fatal("the profile names no function of barnabas")
	}
	for dir := range dirs {
		if _, err := os.Stat(filepath.Join(root, dir)); err != nil {
			t.Errorf("the profile names the package %s: %v: run `make pgo`", dir, err)
		}
	}
}
