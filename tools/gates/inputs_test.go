package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/barnabas-mq/barnabas/internal/gates"
)

func (c *clone) appendTo(name, text string) {
	c.t.Helper()
	name = filepath.Join(c.root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		c.t.Fatal(err)
	}
	old, _ := os.ReadFile(name) // it may not exist yet
	if err := os.WriteFile(name, append(old, text...), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

func TestOnlyPartsWithChangedInputsRunAgain(t *testing.T) {
	const all = "plain page glob script joined indirect walker"
	var namesAndScripts []string
	for name := range strings.FieldsSeq(all) {
		namesAndScripts = append(namesAndScripts, name, "true")
	}
	c := newClone(t, namesAndScripts...)
	for i, p := range c.parts {
		c.parts[i].packages = []string{p.name}
	}
	for name, text := range map[string]string{
		"plain/p.go":         `const remedy, wildcard = "see docs/samples/a.json", "*" // "README.md"`,
		"page/p_test.go":     `const page = "../docs/samples/a.json"`,
		"glob/p_test.go":     `const pages = "docs/samples/*.json"`,
		"script/p_test.go":   "const script = `cat $REPO/CHANGE*.md | wc`",
		"joined/p_test.go":   `var page = filepath.Join(root, "docs", name)`,
		"indirect/p_test.go": `import "` + modulePrefix + `helper"`,
		"helper/p.go":        `const rules = "docs/monitoring/rules.yml"`,
		"helper/p_test.go":   `const page = "README.md"`,
		"walker/p_test.go":   `var root = os.DirFS("../..")`,
	} {
		c.appendTo(name, "package p\n"+text)
	}
	c.expect(t.Context(), nil, all)
	for _, change := range []struct{ file, wantRan string }{
		{"README.md", "walker"},
		{"CHANGELOG.md", "script walker"},
		{"docs/samples/a.json", "page glob joined walker"},
		{"docs/samples/b.json", "glob joined walker"},
		{"docs/monitoring/rules.yml", "joined indirect walker"},
		{"plain/p_test.go", "plain walker"},
		{"helper/p_test.go", "walker"},
		{"broker/unimported.go", all},
		{"broker/testdata/sample_test.go", all},
		{"go.sum", all},
	} {
		t.Log("changing", change.file)
		c.appendTo(change.file, "\n")
		c.expect(t.Context(), nil, change.wantRan, "verdict: <nil>")
	}
	c.shell("rm docs/samples/a.json && echo >docs/samples/c.json && echo >>plain/p_test.go")
	c.expect(t.Context(), nil, "plain page glob joined walker")
}

func TestUnrelatedEditDuringARunKeepsTheResult(t *testing.T) {
	c := newClone(t, "suite:a", "touch README.md", "suite:b", "true", "suites", "true")
	c.parts[0].packages = []string{"a"}
	c.expect(t.Context(), []string{"suite"}, "suite:a suite:b", "2 passed, 0 failed, 1 not run")
	c.expect(t.Context(), nil, "suites", "verdict: <nil>")
}

func TestLongTargetsAreDivided(t *testing.T) {
	tests := func(header string, names ...string) *fstest.MapFile {
		text := header + "package p\n"
		for _, name := range names {
			text += "func " + name + "(t *testing.T) {}\n"
		}
		return &fstest.MapFile{Data: []byte(text)}
	}
	const tagged = "//go:build compat\n\n"
	g, err := gates.Load(fstest.MapFS{
		gates.ListFile:            {Data: []byte("Too slow.\n\tmake race-all\n\ttag compat: make compat\n")},
		"a/a_test.go":             tests("", "TestA"),
		"a/b/b_test.go":           tests("", "TestB"),
		"integration/c/w_test.go": tests("", "TestW"),
		"integration/c/x_test.go": tests(tagged, "TestX", "TestY"),
		"integration/c/z_test.go": tests(tagged, "TestZ"),
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = "[{race-all:a [make race-all UNIT=./a/...] [a a/b]} " +
		"{compat:upgrade [make compat-upgrade] [integration/operations]} " +
		"{compat:integration/c/x [make compat-part PACKAGE=integration/c TESTS=TestX|TestY] [integration/c]} " +
		"{compat:integration/c/z [make compat-part PACKAGE=integration/c TESTS=TestZ] [integration/c]}]"
	if got := fmt.Sprint(partsOf(g)); got != want {
		t.Errorf("parts = %s, want %s", got, want)
	}
}
