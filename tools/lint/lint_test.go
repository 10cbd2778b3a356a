package lint

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/barnabas-mq/barnabas/tools/gates"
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

func TestAGateRunsEveryTest(t *testing.T) {
	tests, err := gates.FindTests(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(tests) < 1000 {
		t.Fatalf("only %d tests found", len(tests))
	}
	for _, f := range gates.Check(tests) {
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
		{"server/kafka/a.go", Module + "/zkcompat", "forbidden import broker -> zkcompat"},
		{"server/kafka/a.go", Module + "/groupcoord/core", "forbidden import broker -> groupcoord/core"},
		{"server/kafka/a.go", Module + "/partition/record", "forbidden import broker -> partition/record"},
		{"zkcompat/ztree/a.go", Module + "/zkcompat/jute", "forbidden import zkcompat/ztree -> internal/interop/jute"},
		{"raftmeta/state/a.go", Module + "/raftmeta", "forbidden import raftmeta/state -> raftmeta"},
		{"cmd/barnabas/a.go", Module + "/broker", "forbidden import cmd -> broker"},
		{"cli/zkconsumer/a.go", Module + "/zkcompat/jute", "forbidden import cli/zkconsumer -> internal/interop/jute"},
		{"server/node/a.go", Module + "/cmd/barnabas", "must not import cmd"},
		{"server/node/a_test.go", Module + "/integration", "must not import integration"},
		{"server/node/a.go", "github.com/spf13/viper", "belongs to server/configload"},
		{"server/kafka/a.go", "github.com/hashicorp/raft", "belongs to raftmeta"},
		{"server/kafka/a.go", Module + "/internal/testtool", "belongs to internal/testtool, integration"},
		{"internal/vfs/a.go", Module + "/raftmeta/state", "internal/ is the lowest layer"},
		{"server/node/internal/drift/a.go", Module + "/migrate", "migrate stands above server/node/drift"},
		{"transfer/mirror/compare/a.go", Module + "/migrate/zkmeta", "migrate stands above transfer/compare"},
		{"cellar/a.go", "fmt", "belongs to no component"},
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
		{"server/kafka/a.go", Module + "/internal/id"},
		{"server/kafka/b.go", Module + "/broker/frame"},
		{"server/kafka/a_test.go", Module + "/raftmeta"},
		{"server/kafka/a_test.go", "github.com/twmb/franz-go/pkg/kgo"},
		{"raftmeta/internal/storage/a.go", "github.com/hashicorp/raft-wal/types"},
		{"raftmeta/state/a.go", Module + "/raftmeta/state/statepb"},
		{"server/node/a.go", Module + "/zkcompat/jute"},
		{"server/node/a.go", Module + "/migrate"},
		{"cmd/barnabas/a.go", Module + "/migrate"},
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
