package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestNoticesCoverPortedCodeTablesAndSources(t *testing.T) {
	all := targets
	t.Cleanup(func() { targets = all })
	targets = all[:1]
	dir := t.TempDir()
	err := writeNotices("../..", filepath.Join(dir, "NOTICES"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(read(t, dir, "NOTICES"))
	for _, want := range []string{"dotnet/corefx", "UNICODE LICENSE", "The source code is available at https://github.com/hashicorp/raft,"} {
		if !strings.Contains(text, want) {
			t.Errorf("the notices lack %q", want)
		}
	}
	if !strings.Contains(string(read(t, "../..", "Dockerfile")), " -notices /image/usr/share/doc/barnabas/NOTICES\n") {
		t.Error("the Dockerfile's image lacks the notices")
	}
}
