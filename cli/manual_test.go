package cli

import (
	"strings"
	"testing"
)

func TestManual(t *testing.T) {
	page := mustRun(t, "", "manual")
	for _, want := range []string{".TH BARNABAS 1", ".SS\nbarnabas topic create", `\-b, \-\-bootstrap\-server string`, "(default localhost:9092)", `barnabas consume \-\-topic greetings`} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	var m manual
	m.put(".PP", ".a\n.b\n'c\\n")
	if want := ".PP\n\\&.a\n\\&.b\n\\(aqc\\en\n"; m.String() != want {
		t.Errorf("text that looks like roff: %q, want %q", m.String(), want)
	}
}
