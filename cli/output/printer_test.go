package output

import (
	"io"
	"strings"
	"testing"
)

// A pipe often ends at a terminal.
func TestPipedJSONHasNoControlCharacters(t *testing.T) {
	for text, want := range map[string]string{"\u009b2J£": `"\u009b2J£"`, "\x7f": `"\u007f"`, "\x1bü": `"\u001bü"`} {
		var out strings.Builder
		if err := New(&out, io.Discard).JSON(text); err != nil || out.String() != want+"\n" {
			t.Errorf("%q: %q, %v", text, out.String(), err)
		}
	}
}
