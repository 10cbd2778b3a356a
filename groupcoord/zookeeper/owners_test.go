package zookeeper

import (
	"fmt"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// owners maps the name of each field that holds an owner to the owner's type.
var owners = map[string]string{"sched": "schedule", "live": "membership", "gen": "generation", "batch": "batch", "mode": "mode", "reconciler": "reconciler",
	"requests": "requests", "failures": "failures", "starts": "newPartitions", "inFlight": "inFlight", "filters": "filters", "parser": "parser"}

func TestOnlyOwnersWrite(t *testing.T) {
	names, _ := filepath.Glob("*.go")
	if !slices.Contains(names, "groups.go") {
		t.Fatal("the package's source is not in the working directory")
	}
	for _, name := range names {
		for _, fault := range ownershipFaults(t, name, nil) {
			t.Error(fault)
		}
	}
	for _, violation := range []string{
		`func (g *group) f() { g.live.want.hasFilter = true }`,
		`func (rc *reconciler) f() { rc.gen.granted++ }`,
		`func (rq *requests) f() { delete(rq.failures.failed, 1) }`,
		`func (rq *requests) f() { rq.inFlight.waiting[1] = nil }`,
		`func (md *mode) f(c *Groups) {}`,
		`type batch struct{ g *group }`,
	} {
		if faults := ownershipFaults(t, "violation", "package zookeeper\n"+violation); len(faults) != 1 {
			t.Errorf("%s: got %q, want one fault", violation, faults)
		}
	}
}

func TestOwnersFormNoCycle(t *testing.T) {
	var visit func(owner reflect.Type, path []string)
	visit = func(owner reflect.Type, path []string) {
		if slices.Contains(path, owner.Name()) {
			t.Fatalf("%v points back to %s", path, owner.Name())
		}
		for field := range owner.Fields() {
			switch field := field; {
			case field.Type.Kind() == reflect.Func:
				t.Errorf("the callback %s.%s could hide a cycle", owner.Name(), field.Name)
			case owners[field.Name] != "":
				visit(field.Type.Elem(), append(path, owner.Name()))
			}
		}
	}
	visit(reflect.TypeFor[group](), nil)
}

// ownershipFaults lists a file's writes through a field that holds an owner, and the owners that refer to
// Groups or group.
func ownershipFaults(t *testing.T, name string, source any) (faults []string) {
	fset := token.NewFileSet()
	file, err := goparser.ParseFile(fset, name, source, goparser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(file) {
		for _, target := range writtenBy(node) {
			path, _, _ := strings.Cut(types.ExprString(target), "[")
			if fields := strings.Split(path, "."); slices.ContainsFunc(fields[:len(fields)-1], func(f string) bool { return owners[f] != "" }) {
				faults = append(faults, fmt.Sprint(fset.Position(target.Pos()), ": only its owner may write ", path))
			}
		}
		if !slices.Contains(slices.Collect(maps.Values(owners)), declaredFor(node)) {
			continue
		}
		for part := range ast.Preorder(node) {
			if pointer, ok := part.(*ast.StarExpr); ok && slices.Contains([]string{"Groups", "group"}, types.ExprString(pointer.X)) {
				faults = append(faults, fmt.Sprint(fset.Position(part.Pos()), ": an owner refers back to its caller"))
			}
		}
	}
	return faults
}

// declaredFor returns the type that a node declares, or adds a method to, or "".
func declaredFor(node ast.Node) string {
	if spec, ok := node.(*ast.TypeSpec); ok {
		return spec.Name.Name
	}
	if fn, ok := node.(*ast.FuncDecl); ok && fn.Recv != nil {
		return strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")
	}
	return ""
}

func writtenBy(node ast.Node) []ast.Expr {
	switch n := node.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.CallExpr:
		if slices.Contains([]string{"delete", "clear", "maps.DeleteFunc"}, types.ExprString(n.Fun)) {
			return n.Args[:1]
		}
	}
	return nil
}
