package main

import (
	"fmt"
	"path/filepath"
	"strings"
)

// chart packs the Helm chart, with the version of this release.
func (r *release) chart() error {
	files, err := tree(filepath.Join(r.root, "tools/dist/chart"), "barnabas")
	if err != nil {
		return err
	}
	for i, f := range files {
		if f.name != "barnabas/Chart.yaml" {
			continue
		}
		before, _, found := strings.Cut(string(f.text), "# `make dist`")
		if !found {
			return fmt.Errorf("%s has no version placeholder", f.name)
		}
		files[i].text = fmt.Appendf(nil, "%sversion: %s\nappVersion: %[2]q\n", before, r.version)
	}
	packed, err := pack(r.commitTime, files)
	if err != nil {
		return err
	}
	return r.write(fmt.Sprintf("barnabas-%s.tgz", r.version), packed)
}
