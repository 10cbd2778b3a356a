package lint

import (
	"slices"
	"testing"
)

func TestExpiryUsesTheConfirmedDate(t *testing.T) {
	tree := repository(t)
	expectNoFaults(t, LocalDates(tree))
	found := tree.localDatesByFunction()
	for _, exempt := range mayReadLocalClock {
		if found[exempt] == nil {
			t.Errorf("%s needs no exemption: remove it from mayReadLocalClock", exempt)
		}
	}
	for _, root := range expiryCode {
		if !slices.ContainsFunc(tree.Files, func(f File) bool { return within(f.Path, root) }) {
			t.Errorf("%s does not exist: correct expiryCode", root)
		}
	}
}

func TestLocalDatesAreFound(t *testing.T) {
	for _, c := range []struct {
		file, use string
		faults    int
	}{
		{"transfer/backup/gc/a.go", "time.Now()", 1},
		{"transfer/backup/gc/a.go", "time.Since(p.Time())", 1},
		{"partition/internal/maintenance/a.go", "j.env.Clock.Now()", 1},
		{"partition/internal/maintenance/a.go", "v.WallMs()", 1},
		{"partition/internal/maintenance/a.go", "j.env.Date.Now()", 0},
		{"server/kafka/a.go", "time.Now().UnixMilli()", 1},
		{"server/kafka/a.go", "time.Since(info.ModTime)", 1},
		{"server/kafka/a.go", "time.Since(began)", 0},
		{"cli/a.go", "time.Now().UnixMilli()", 0},
	} {
		if got := LocalDates(planted(t, c.file, "package a\nvar _ = "+c.use+"\n")); len(got) != c.faults {
			t.Errorf("%s in %s: %v, want %d faults", c.use, c.file, got, c.faults)
		}
	}
}
