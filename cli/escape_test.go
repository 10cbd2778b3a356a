package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/output"
)

// Control characters in client-chosen names are escaped, so they cannot inject terminal sequences or
// lines.
func TestControlCharactersAreEscaped(t *testing.T) {
	const name, shown = "ü\x1b[2J\n\t\u009b", `ü\x1b[2J\n\t\u009b`
	var b strings.Builder
	if err := printGroup(output.New(&b, io.Discard), groupInfo{Name: name, Type: name, Strategy: name, Members: []memberInfo{{ID: name}}}); err != nil || strings.Count(b.String(), shown) != 4 {
		t.Errorf("%q, %v", b.String(), err)
	}
}
