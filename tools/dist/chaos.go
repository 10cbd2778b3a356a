package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

const chaosPackage = "./integration/chaos"

// chaosFiles matches the files of the chaos download. They keep their paths, so that the guide's commands
// and the runner's lookups are those of a clone.
var chaosFiles = []string{
	"LICENSE", "docs/guide/chaos-testing.md", "docs/reference/chaos.md",
	"integration/chaos/examples/*.*", "integration/chaos/comparisons/*", "internal/testtool/logging/*/*",
	"tools/fetch.sh", "tools/requirements.txt", "tools/maven/kafka-0.8.2.2.xml", "tools/maven/kafka-1.1.1.xml", "tools/maven/kafka-4.4.xml",
}

// chaos packs the chaos runner with both builds of the broker, which testtool.Download finds.
func (r *release) chaos(t target, binary string) error {
	runner, withFaults := binary+"-runner", binary+"-chaos"
	err := r.compile(t, runner, chaosPackage)
	if err != nil {
		return err
	}
	err = r.compile(t, withFaults, "-tags=chaos", brokerPackage)
	if err != nil {
		return err
	}
	_, notices, err := linkedModules(r.root, brokerPackage, chaosPackage)
	if err != nil {
		return err
	}
	entries, err := chaosEntries(r.root)
	if err != nil {
		return err
	}
	entries = append(entries, entry{name: "NOTICES", mode: 0o644, text: notices})
	for _, program := range []struct{ name, file string }{{"chaos", runner}, {"brokers/barnabas", binary}, {"brokers/barnabas-chaos", withFaults}} {
		text, err := os.ReadFile(program.file)
		if err != nil {
			return err
		}
		entries = append(entries, entry{name: program.name, mode: 0o755, text: text})
	}
	for i := range entries {
		entries[i].name = fmt.Sprintf("barnabas-chaos-%s/%s", r.version, entries[i].name)
	}
	packed, err := pack(r.commitTime, entries)
	if err != nil {
		return err
	}
	// Scripts select the broker's archive with *_linux_amd64.tar.gz, which this name must not match.
	return r.write(fmt.Sprintf("barnabas-chaos-%s-%s-%s.tar.gz", r.version, t.os, t.arch), packed)
}

func chaosEntries(root string) (entries []entry, err error) {
	for _, pattern := range chaosFiles {
		names, _ := fs.Glob(os.DirFS(root), pattern) // the patterns are valid
		if names == nil {
			return nil, fmt.Errorf("no file matches %s: correct chaosFiles", pattern)
		}
		for _, name := range names {
			e := entry{name: name, mode: 0o644}
			e.text, err = os.ReadFile(filepath.Join(root, name))
			if err != nil {
				return nil, err
			}
			if bytes.HasPrefix(e.text, []byte("#!")) {
				e.mode = 0o755
			}
			entries = append(entries, e)
		}
	}
	return entries, nil
}
