package jmxrules

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRulesFileAboveALimitIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules.yml")
	for want, text := range map[string]string{
		"the limit is 5000": "rules:\n" + strings.Repeat("- pattern: a\n", maxRules+1),
		"limit of 2 MiB":    strings.Repeat("#", maxFileMiB<<20+1),
	} {
		err := os.WriteFile(file, []byte(text), 0o600)
		if err == nil {
			err = Check(file, "")
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
