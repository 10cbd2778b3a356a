package cli

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// A table fits each terminal that has room for its headings and numbers, and loses nothing.
func TestTablesFit(t *testing.T) {
	rows := [][]string{{"MEMBER", "LAG", "READS"}, {strings.Repeat("ü", 70), "1234567890", strings.Repeat("x 10,11,", 9)}, {"a", "0", ""}}
	const least = len("MEMBER  1234567890  READS")
	for room := range 170 {
		var b strings.Builder
		if err := writeTable(&b, rows, room); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		if strings.Count(text, "ü") != 70 || strings.Count(text, "11") != 9 || !strings.Contains(text, "1234567890") || room < least && strings.Count(text, "\n") != len(rows) {
			t.Fatalf("in %d columns:\n%s", room, text)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if room >= least && utf8.RuneCountInString(line) > room {
				t.Fatalf("wider than %d:\n%s", room, text)
			}
		}
	}
}
