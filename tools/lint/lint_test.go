package lint

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// loadRepository parses the source once for all tests, which must not change the result.
var loadRepository = sync.OnceValues(func() (*Tree, error) { return Load(os.DirFS("../..")) })

func repository(t *testing.T) *Tree {
	t.Helper()
	tree, err := loadRepository()
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.Files) < 10 {
		t.Fatalf("only %d Go files found: not the repository", len(tree.Files))
	}
	return tree
}

func expectNoFaults(t *testing.T, faults []Fault) {
	t.Helper()
	for _, f := range faults {
		t.Error(f)
	}
}

func TestImportGraph(t *testing.T)  { expectNoFaults(t, Imports(repository(t))) }
func TestPurePackages(t *testing.T) { expectNoFaults(t, Purity(repository(t))) }
func TestExits(t *testing.T)        { expectNoFaults(t, Exits(repository(t))) }

func TestPureFilesExistAndAreChecked(t *testing.T) {
	for _, name := range PureFiles {
		if _, err := os.Stat("../../" + name); err != nil {
			t.Error(err)
		}
		if got := Purity(planted(t, name, "package a\nimport _ \"sync\"\n")); len(got) != 1 {
			t.Errorf("%s with a lock: %v, want one fault", name, got)
		}
	}
}

func TestCitations(t *testing.T) {
	faults, err := Citations(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	expectNoFaults(t, faults)
}

func TestASuiteRunsEveryTest(t *testing.T) {
	tests, err := FindTests(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(tests) < 1000 {
		t.Fatalf("only %d tests found", len(tests))
	}
	for _, f := range NeverRun(tests) {
		t.Error(f)
	}
}

// planted returns an in-memory tree of the given files (path, source, ...).
func planted(t *testing.T, files ...string) *Tree {
	t.Helper()
	root := fstest.MapFS{}
	for i := 0; i < len(files); i += 2 {
		root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	tree, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestForbiddenImportsAreReported(t *testing.T) {
	for _, c := range []struct{ file, imports, want string }{
		{"raftmeta/state/a.go", Module + "/partition", "in a higher layer"},
		{"partition/internal/mirror/a_test.go", Module + "/transfer/source", "in a higher layer"},
		{"internal/base/vfs/a.go", Module + "/internal/interop/jute", "in a higher layer"},
		{"server/node/a_test.go", Module + "/integration/rig/harness", "in a higher layer"},
		{"zkcompat/a.go", Module + "/groupcoord", "in the same layer"},
		{"cmd/barnabas/a.go", Module + "/internal/testtool", "is for tests"},
		{"internal/testtool/a.go", Module + "/internal/interop/jute", "the tests of every layer use it"},
		{"server/a_test.go", "testing/synctest", "use internal/testtool/synctest"},
		{"transfer/migrate/original/a.go", Module + "/transfer/kafkalog", "whose results it verifies"},
		{"cellar/a.go", "fmt", "belongs to no layer"},
		{"internal/cellar/a.go", "fmt", "belongs to no layer"},
	} {
		got := Imports(planted(t, c.file, "package a\nimport _ \""+c.imports+"\"\n"))
		if len(got) != 1 || !strings.Contains(got[0].What, c.want) {
			t.Errorf("%s importing %s: %v, want one fault with %q", c.file, c.imports, got, c.want)
		}
	}
}

func TestAllowedImportsPass(t *testing.T) {
	for _, c := range []struct{ file, imports string }{
		{"server/kafka/a.go", Module + "/groupcoord"},
		{"server/kafka/a.go", Module + "/internal/base/id"},
		{"server/kafka/a.go", "github.com/twmb/franz-go/pkg/kmsg"},
		{"server/node/a.go", Module + "/server/kafka"},
		{"zkcompat/a_test.go", Module + "/groupcoord"},
		{"transfer/migrate/a.go", Module + "/transfer/kafkalog"},
		{"transfer/migrate/original/a.go", Module + "/transfer/compare"},
		{"transfer/migrate/original/a_test.go", Module + "/transfer/kafkalog"},
		{"internal/base/clock/a_test.go", Module + "/internal/testtool/synctest"},
		{"integration/chaos/a.go", Module + "/internal/testtool"},
		{"internal/testtool/memnet/a.go", Module + "/internal/base/netconn"},
		{"internal/testtool/memnet/a.go", Module + "/internal/testtool"},
		{"internal/testtool/synctest/a.go", "testing/synctest"},
	} {
		expectNoFaults(t, Imports(planted(t, c.file, "package a\nimport _ \""+c.imports+"\"\n")))
	}
}

func TestPurityCatchesPlantedFaults(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`import _ "net/http"`, "imports net/http"},
		{`import _ "sync/atomic"`, "imports sync/atomic"},
		{`import _ "math/rand/v2"`, "imports math/rand/v2"},
		{`import _ "os"`, "imports os"},
		{"import \"time\"\nvar x = time.Now()", "time.Now"},
		{"import clock \"time\"\nfunc f() { clock.Sleep(1) }", "time.Sleep"},
		{"import \"time\"\nvar now = time.Now", "time.Now"},
		{"import . \"time\"\nvar x = Now()", "imports time with a dot import"},
		{"func f() { go f() }", "starts a goroutine"},
		{"var c chan int", "uses a channel"},
	} {
		for _, root := range Pure {
			got := Purity(planted(t, root+"/a.go", "package a\n"+c.body+"\n"))
			if len(got) != 1 || !strings.Contains(got[0].What, c.want) {
				t.Errorf("%s with %q: %v, want one fault with %q", root, c.body, got, c.want)
			}
		}
	}
}

func TestPurityAllows(t *testing.T) {
	expectNoFaults(t, Purity(planted(t,
		"raftmeta/state/a.go", "package state\nimport \"time\"\nfunc f(now time.Time) time.Duration { return now.Sub(time.Time{}) }\n",
		"raftmeta/state/a_test.go", "package state\nimport _ \"os\"\n",
		"raftmeta/state/statepb/a.go", "package statepb\nimport _ \"sync\"\n",
		"raftmeta/a.go", "package raftmeta\nimport _ \"net\"\nfunc f() { go f() }\n",
	)))
}

func TestExitsCatchesAPlantedFault(t *testing.T) {
	got := Exits(planted(t,
		"server/node/a.go", "package node\nimport \"os\"\nfunc f() { os.Exit(1) }\n",
		"cmd/barnabas/main.go", "package main\nimport \"os\"\nfunc main() { os.Exit(1) }\n"))
	if len(got) != 1 || got[0].Where != "server/node/a.go:3" {
		t.Errorf("Exits = %v, want node/a.go:3", got)
	}
}

func TestCitationsCatchesPlantedFaults(t *testing.T) {
	const page = "# Leases: who may answer\n\n## Proof of death\n"
	for _, c := range []struct{ file, text, want string }{
		{"a/a.go", "// see docs/design/leases.md", ""},
		{"a/a.go", `// see docs/design/leases.md "Proof of death"`, ""},
		{"a/a.go", `// see docs/design/leases.md, "Proof of life"`, "has no heading"},
		{"a/a.go", "// see docs/design/gone.md", "does not exist"},
		{"a/testdata/a.txt", "# see leases.md 3", "does not exist"},
		{"a/a.go", "// see https://example.org/gone.md", ""},
		{"docs/guide.md", "[leases.md](design/leases.md#proof-of-death)", ""},
		{"docs/guide.md", "[why](design/leases.md#proof-of-life)", "has no heading"},
		{"docs/guide.md", "`a/there.go`, `a/th*.go`, `team/app`, `a`", ""},
		{"docs/guide.md", "`a/gone.go`", "does not exist"},
		{"docs/guide.md", "`TestThere`", ""},
		{"docs/guide.md", "`TestGone`", "is not an existing test"},
		{"docs/guide.md", "`a TestGone`", "is not an existing test"},
	} {
		faults, err := Citations(fstest.MapFS{
			"docs/design/leases.md": {Data: []byte(page)}, "a/there.go": {Data: []byte("func TestThere(t *testing.T) {")}, c.file: {Data: []byte("\n" + c.text)},
		})
		if err != nil {
			t.Fatal(err)
		}
		if c.want == "" {
			expectNoFaults(t, faults)
		} else if len(faults) != 1 || !strings.Contains(faults[0].What, c.want) || faults[0].Where != c.file+":2" {
			t.Errorf("%s with %s: %v, want one fault with %q", c.file, c.text, faults, c.want)
		}
	}
}

func TestLoadSkipsWhatGoIgnores(t *testing.T) {
	tree := planted(t, ".tools/a.go", "package", "x/testdata/a.go", "package", "_x/a.go", "package",
		"sub/go.mod", "module sub\n", "sub/a.go", "package a\nimport _ \"os\"\n", "server/node/a.go", "package node\n")
	if len(tree.Files) != 1 {
		t.Errorf("%d files, want node/a.go alone", len(tree.Files))
	}
}
