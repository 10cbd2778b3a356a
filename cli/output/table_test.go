package output

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// A table fits any terminal that is wide enough for one heading and one name, without splitting names
// or dropping cells.
func TestTablesFit(t *testing.T) {
	name := strings.Repeat("ü", 70)
	rows := [][]string{{"MEMBER", "IN SYNC", "READS"}, {name, "1234567890", strings.Repeat("x 10,11,", 9)}, {"a", "0", ""}}
	const least, inColumns = len("IN SYNC  ") + 70, 70 + len("  1234567890  READS")
	for width := range 170 {
		var b strings.Builder
		if err := WriteTable(&b, rows, width); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		if !strings.Contains(text, name) || strings.Count(text, "11") != 9 || !strings.Contains(text, "1234567890") ||
			(strings.Count(text, "IN SYNC") == 1) != (width == 0 || width >= inColumns) || width == 0 && strings.Count(text, "\n") != len(rows) {
			t.Fatalf("in %d columns:\n%s", width, text)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if width >= least && utf8.RuneCountInString(line) > width {
				t.Fatalf("wider than %d:\n%s", width, text)
			}
		}
	}
}
