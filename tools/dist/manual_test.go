package main

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"regexp"
	"testing"
)

func TestLinksOfThePackagedManualResolve(t *testing.T) {
	r := fakeRelease(t)
	deb := read(t, r.out, "barnabas_"+r.version+"_amd64.deb")
	installed := contents(t, debMember(t, deb, "data.tar.gz"))
	for _, name := range []string{"README.md", "CHANGELOG.md", "docs/guide/README.md", "docs/reference/cli.md", "docs/monitoring/alarms.yml"} {
		if installed[path.Join(manualDir, name)] == nil {
			t.Errorf("the deb lacks %s", name)
		}
	}
	link := regexp.MustCompile(`\]\(([\w./-]+\.\w+)[)#]`)
	for files := tar.NewReader(debMember(t, deb, "data.tar.gz")); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		if path.Ext(h.Name) != ".md" {
			continue
		}
		text, err := io.ReadAll(files)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllSubmatch(text, -1) {
			if installed[path.Join("/", path.Dir(h.Name), string(m[1]))] == nil {
				t.Errorf("%s links to %s, which the deb lacks", h.Name, m[1])
			}
		}
	}
}
