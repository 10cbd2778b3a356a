package main

import (
	"bytes"
	"compress/gzip"
	"path"
	"testing"
)

func TestArchiveHasWhatAnOperatorNeeds(t *testing.T) {
	r := fakeRelease(t)
	archive, err := gzip.NewReader(bytes.NewReader(read(t, r.out, "barnabas_"+r.version+"_linux_amd64.tar.gz")))
	if err != nil {
		t.Fatal(err)
	}
	files := contents(t, archive)
	for _, name := range []string{
		"barnabas", "LICENSE", "NOTICES", "systemd/barnabas.service", "systemd/sysusers.conf", "systemd/tmpfiles.conf", "systemd/server.properties",
		"README.md", "docs/guide/migration.md", "docs/reference/cli.md", "docs/monitoring/alarms.yml", "docs/monitoring/board.json",
	} {
		packed := path.Join("/barnabas-"+r.version, name)
		if files[packed] == nil || files[path.Dir(packed)] == nil {
			t.Errorf("the archive lacks %s or its directory", name)
		}
	}
}
