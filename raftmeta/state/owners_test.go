package state

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// The compiler limits which methods of other owners an owner calls. It cannot make applying.read and
// meta read-only, so this test checks the source. It does not detect changes to a row in place.
func TestOnlyOwnersWrite(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	if !slices.Contains(files, "owners.go") {
		t.Fatal("the package's source is not in the working directory")
	}
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") {
			for _, fault := range ownershipFaults(t, file, nil) {
				t.Errorf("%s: %s", file, fault)
			}
		}
	}
}

func TestForeignWritesAreReported(t *testing.T) {
	for _, source := range []string{
		`func (s *topicsOwner) f() { s.read.znodes.put("", nil) }`,
		`func (s *topicsOwner) f() { all := s.read; all.groups.del("") }`,
		`func (s *topicsOwner) f() { delPrefix(&s.read.tiers, "") }`,
		`func (s *topicsOwner) f() { s.read.znodesTables.acls = 1 }`,
		`func (s *topicsOwner) f() { s.meta.NextProducer++ }`,
		`func (s *topicsOwner) f() { m := &s.meta; m.Level = 1 }`,
		`func (s *State) f() { s.topicsOwner.total = 0 }`,
		`func (t *tables) f() { t.moving-- }`,
		`func (im *Importer) f() { im.s.brokers.put("", nil) }`,
		`func (s *groupsOwner) inAnotherOwnersFile() {}`,
	} {
		if faults := ownershipFaults(t, "topics_x.go", "package state\n"+source); len(faults) != 1 {
			t.Errorf("%s: got %q, want one fault", source, faults)
		}
	}
}

// fieldOwners maps each field of tables and meta to the type that may write it.
func fieldOwners(t *testing.T) map[string]string {
	ownerOf := map[string]string{"meta": "State"}
	for group := range reflect.TypeFor[tables]().Fields() {
		owner := strings.TrimSuffix(group.Name, "Tables") + "Owner"
		if group.Name == "envelopeTables" {
			owner = "State"
		}
		for _, f := range reflect.VisibleFields(group.Type) {
			ownerOf[f.Name] = owner
		}
	}
	for f := range reflect.TypeFor[meta]().Fields() {
		ownerOf["meta."+f.Name] = f.Tag.Get("owner")
		if f.Tag.Get("owner") == "" {
			t.Fatalf("meta.%s has no owner tag", f.Name)
		}
	}
	return ownerOf
}

// ownershipFaults checks source, or the file's content if source is nil.
func ownershipFaults(t *testing.T, file string, source any) (faults []string) {
	exempt := []string{
		"tables.all",                                   // takes the address of every table
		"View.BackupSnapshot", "View.TopicSnapshotFor", // fill private copies
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	requireNoError(t, err)
	ownerOf := fieldOwners(t)
	for _, decl := range parsed.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		var receiver, receiverType string
		if fn.Recv != nil && len(fn.Recv.List[0].Names) > 0 {
			receiver = fn.Recv.List[0].Names[0].Name
			receiverType = strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")
		}
		name := receiverType + "." + fn.Name.Name
		if slices.Contains(exempt, name) {
			continue
		}
		prefix, isOwner := strings.CutSuffix(receiverType, "Owner")
		if byBuildTag := fn.Name.Name == "nextLevel"; isOwner && !byBuildTag && !strings.HasPrefix(file, prefix) {
			faults = append(faults, fmt.Sprintf("%s belongs in a file named %s*.go", name, prefix))
		}
		reachesState := isOwner || slices.Contains([]string{"State", "applying", "tables", "Importer", "Rehearsal"}, receiverType)
		eachWrite(fn, func(target ast.Expr, isTable bool) {
			root, field := selectedField(target)
			inState := isTable || reachesState && root == receiver
			if owner := ownerOf[field]; inState && owner != "" && owner != receiverType {
				faults = append(faults, fmt.Sprintf("%s writes %s: call a method of %s instead", name, field, owner))
			}
		})
	}
	return faults
}

// eachWrite visits what fn assigns, takes the address of, or calls put or del on.
func eachWrite(fn *ast.FuncDecl, visit func(target ast.Expr, isTable bool)) {
	for node := range ast.Preorder(fn) {
		switch n := node.(type) {
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				visit(target, false)
			}
		case *ast.IncDecStmt:
			visit(n.X, false)
		case *ast.UnaryExpr:
			if n.Op == token.AND {
				visit(n.X, false)
			}
		case *ast.SelectorExpr:
			if n.Sel.Name == "put" || n.Sel.Name == "del" {
				visit(n.X, true)
			}
		}
	}
}

// selectedField returns the variable and the key in fieldOwners of an expression such as s.read.topics.
func selectedField(e ast.Expr) (root, field string) {
	path := strings.Split(types.ExprString(e), ".")
	fields := slices.DeleteFunc(path[1:], func(name string) bool {
		ofOneOwner := strings.HasSuffix(name, "Owner") || strings.HasSuffix(name, "Tables")
		return ofOneOwner || slices.Contains([]string{"s", "view", "read", "tables", "applying"}, name)
	})
	switch {
	case len(fields) == 0:
		return path[0], ""
	case len(fields) > 1 && fields[0] == "meta":
		return path[0], "meta." + fields[1]
	}
	return path[0], fields[0]
}
