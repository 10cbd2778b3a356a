package lint

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestIndexListsEachSharedPackageOnce(t *testing.T) {
	index, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]int{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(string(index), -1) {
		rows[row[1]]++
	}
	var folders []string
	for _, f := range repository(t).Files {
		rest, isShared := strings.CutPrefix(f.Dir, "internal/")
		folder, _, _ := strings.Cut(rest, "/")
		if isShared && !slices.Contains(folders, folder) {
			folders = append(folders, folder)
		}
	}
	for _, folder := range folders {
		if rows[folder] != 1 {
			t.Errorf("internal/README.md has %d rows for %s, want 1", rows[folder], folder)
		}
	}
	for name := range rows {
		if !slices.Contains(folders, name) {
			t.Errorf("internal/README.md lists %s, which does not exist", name)
		}
	}
}
