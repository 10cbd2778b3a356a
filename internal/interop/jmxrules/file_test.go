package jmxrules

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRulesMayHaveInvalidBytesOnlyInComments(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules.yml")
	check := func(rule string) error {
		if err := os.WriteFile(file, []byte("# \xbc\xe0\xbf\xd8\r\nrules:\r\n"+rule), 0o600); err != nil {
			t.Fatal(err)
		}
		return Check(file, "")
	}
	if err := check("- pattern: a # \xbc\xe0"); err != nil {
		t.Error(err)
	}
	if err := check("- pattern: \xbc\xe0"); !strings.Contains(fmt.Sprint(err), "rules.yml: line 3 is not valid UTF-8") {
		t.Errorf("got %v, want the file and the line", err)
	}
}
