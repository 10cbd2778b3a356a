package lint

import (
	"go/ast"
	"path"
	"slices"
)

// Pure lists the packages that must be deterministic and free of side effects, so that they give
// the same results on every node and in every test.
var Pure = []string{
	"internal/cluster/setting", "internal/cluster/usage", "cli/balance", "raftmeta/state", "raftmeta/controller",
	"raftmeta/internal/recovery", "raftmeta/acl", "server/kafka/delegation",
	"server/kafka/quota", "server/kafka/telemetry", "groupcoord/core", "groupcoord/coordinator", "groupcoord/classic",
	"groupcoord/consumer", "groupcoord/group", "groupcoord/internal/subscription",
	"groupcoord/share", "groupcoord/zookeeper", "groupcoord/fetchgate", "groupcoord/assign", "groupcoord/predict",
	"groupcoord/internal/sticky", "zkcompat/ztree", "zkcompat/jvmconsumer",
	"internal/interop/jute", "internal/interop/digestmd5", "partition/record", "partition/replication", "partition/share/inflight",
	"internal/cluster/conversion", "internal/base/deadline", "internal/cluster/lease", "internal/cluster/stepaside", "internal/cluster/display",
	"internal/cluster/lag", "internal/base/shell",
}

// PureFiles lists the files that follow the same rules inside a package that does not.
var PureFiles = []string{"transfer/migrate/switchover/protocol.go", "partition/internal/replica/verdict.go", "partition/internal/replica/repairstep.go",
	"partition/internal/replica/isrstate.go", "partition/internal/replica/logstart.go", "partition/internal/replica/integrity.go",
	"server/node/slowdisk/outlier.go"}

// PureExempt lists the exceptions below Pure: generated code and its generator.
var PureExempt = []string{"raftmeta/state/statepb"}

// impure lists the packages, including their subpackages, that pure code may not import.
var impure = []string{"net", "os", "sync", "math/rand", "crypto/rand", "syscall", "golang.org/x/sys", "log", "hash/maphash",
	Module + "/internal/base/vfs", Module + "/internal/base/clock", Module + "/internal/base/machine"}

// harmless lists the subpackages of impure that have no side effects.
var harmless = []string{"net/url", "net/netip"}

// clockReads are the functions of package time that read or wait for a clock.
var clockReads = map[string]bool{"Now": true, "Since": true, "Until": true, "Sleep": true, "After": true, "AfterFunc": true,
	"Tick": true, "NewTimer": true, "NewTicker": true}

// Purity reports impure imports, clock reads, goroutines and channels in Pure packages. Tests are
// exempt.
func Purity(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		if !pure(f) {
			continue
		}
		timeName := ""
		f.imports(func(spec *ast.ImportSpec, imported string) {
			for _, bad := range impure {
				if within(imported, bad) && !slices.Contains(harmless, imported) {
					faults = append(faults, t.fault(spec.Pos(), "a pure package imports %s", imported))
				}
			}
			if imported == "time" {
				timeName = path.Base(imported)
				if spec.Name != nil {
					timeName = spec.Name.Name
				}
				if timeName == "." {
					faults = append(faults, t.fault(spec.Pos(), "a pure package imports time with a dot import, which hides clock reads from this check"))
				}
			}
		})
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if what := impurity(n, timeName); what != "" {
				faults = append(faults, t.fault(n.Pos(), "a pure package %s", what))
			}
			return true
		})
	}
	return sorted(faults)
}

func impurity(n ast.Node, timeName string) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "starts a goroutine"
	case *ast.ChanType:
		return "uses a channel"
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok && timeName != "" && x.Name == timeName && clockReads[n.Sel.Name] {
			return "reads the clock: time." + n.Sel.Name
		}
	}
	return ""
}

func pure(f File) bool {
	if f.Test {
		return false
	}
	for _, exempt := range PureExempt {
		if within(f.Dir, exempt) {
			return false
		}
	}
	for _, root := range Pure {
		if within(f.Dir, root) {
			return true
		}
	}
	return slices.Contains(PureFiles, f.Path)
}

// Exits returns each os.Exit outside package main (a library returns its error), tests exempt.
func Exits(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		if f.Test || f.Package == "main" {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Exit" {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "os" {
					faults = append(faults, t.fault(n.Pos(), "os.Exit outside package main"))
				}
			}
			return true
		})
	}
	return sorted(faults)
}
