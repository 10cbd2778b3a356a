package lint

import (
	"go/ast"
	"slices"
)

// Layers lists the folders from the top layer down. A package imports only from its own folder and from
// lower layers, so the folders of one layer are independent. Tests may also import from their own layer.
var Layers = [][]string{
	{"bench"},
	{"integration", "tools"},
	{"cmd"},
	{"cli", "barnabastest"},
	{"server"},
	{"transfer"},
	{"partition", "groupcoord", "zkcompat"},
	{"raftmeta"},
	{"internal/cluster"},
	{"internal/interop"},
	{"internal/base"},
}

const (
	// testSupport is outside the layers. It imports only the lowest one, and is no part of the product.
	testSupport = "internal/testtool"
	// productLayer is the index of the highest layer whose code is released.
	productLayer = 2
	// verifier reads Kafka's files for `migrate verify`. A fault that it shared with the importer would go unnoticed.
	verifier = "transfer/migrate/original"
)

// importer has the packages that convert Kafka's files in a migration.
var importer = []string{"transfer/kafkalog", "transfer/kafkameta"}

// Imports reports the imports against the order of Layers, and the packages outside every layer.
func Imports(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		if _, folder := layerOf(f.Dir); folder == "" && !within(f.Dir, testSupport) {
			faults = append(faults, t.fault(f.AST.Package, "package %s belongs to no layer: move it into one (docs/ARCHITECTURE.md)", f.Dir))
			continue
		}
		f.imports(func(spec *ast.ImportSpec, path string) {
			if what := forbidden(f, path); what != "" {
				faults = append(faults, t.fault(spec.Pos(), "%s", what))
			}
		})
	}
	return sorted(faults)
}

// forbidden returns why a file must not import a package, or "" if it may.
func forbidden(f File, path string) string {
	if path == "testing/synctest" && f.Dir != testSupport+"/synctest" {
		return "use internal/testtool/synctest, which is safe under the race detector"
	}
	dir, ours := local(path)
	if !ours {
		return ""
	}
	from, fromFolder := layerOf(f.Dir)
	to, toFolder := layerOf(dir)
	switch {
	case within(f.Dir, testSupport):
		if !within(dir, testSupport) && to != len(Layers)-1 {
			return testSupport + " must not import " + dir + ", because the tests of every layer use it"
		}
	case within(dir, testSupport):
		if !f.Test && from >= productLayer {
			return "the product must not import " + dir + ", which is for tests"
		}
	case f.Dir == verifier && !f.Test && slices.Contains(importer, dir):
		return verifier + " must not import " + dir + ", whose results it verifies"
	case to < from:
		return fromFolder + " must not import " + dir + ", which is in a higher layer: declare an interface, or move what both need down"
	case to == from && toFolder != fromFolder && !f.Test:
		return fromFolder + " must not import " + dir + ", which is in the same layer: declare an interface, or move what both need down"
	}
	return ""
}

// layerOf returns the index of a package's layer and its folder there, or -1 and "".
func layerOf(dir string) (layer int, folder string) {
	for layer, folders := range Layers {
		if i := slices.IndexFunc(folders, func(folder string) bool { return within(dir, folder) }); i >= 0 {
			return layer, folders[i]
		}
	}
	return -1, ""
}
