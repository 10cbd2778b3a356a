package replica

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const maxReplicaMethods = 100

// writers maps each type with protected fields to the type whose methods may write them.
var writers = map[string]string{
	"Metadata": "Metadata", "leadership": "leadership", "leadershipDeps": "leadership", "term": "leadership", "comparison": "leadership",
	"prerequisite": "prerequisite", "isrState": "isrState", "followers": "followers", "ackQueue": "ackQueue", "commitHistory": "commitHistory",
	"retention": "retention", "compactionHold": "compactionHold", "repair": "repair", "faults": "faults", "storage": "storage",
	"wakeups": "wakeups", "proposer": "proposer",
}

// Promoted methods count, so embedding an owner does not help.
func TestReplicaHasFewMethods(t *testing.T) {
	replica := checkSource(t).pkg.Scope().Lookup("Replica").Type()
	switch n := types.NewMethodSet(types.NewPointer(replica)).Len(); {
	case n == 0:
		t.Fatal("found no methods of Replica")
	case n > maxReplicaMethods:
		t.Errorf("Replica has %d methods, and may have %d: give the logic to the owner of the state that it uses", n, maxReplicaMethods)
	}
}

func TestOnlyOwnersWrite(t *testing.T) {
	c := checkSource(t)
	lines := map[int]int{}
	for _, fault := range c.ownershipFaults(t) {
		if fault.at.Filename == "violations" {
			lines[fault.at.Line]++
		} else {
			t.Errorf("%v: %s", fault.at, fault.text)
		}
	}
	for i, source := range violations {
		if got := lines[i+2]; got != 1 {
			t.Errorf("%s: got %d faults, want one", source, got)
		}
	}
}

// violations are added to the package's source, to show that the check finds them.
var violations = []string{
	`func v1(r *Replica) { r.lead.role = Idle }`,
	`func v2(r *Replica) { term := &r.lead.term; term.resigning = true }`,
	`func v3(r *Replica) { r.repair = repair{} }`,
	`func (ld *leadership) v4() { ld.isr.members[0] = 1 }`,
	`func (ld *leadership) v5() { delete(ld.followers.progress, 1) }`,
	`func (ld *leadership) v6() { ld.store.generation++ }`,
	`func (t *retention) v7(r *Replica) {}`,
}

type ownershipFault struct {
	at   token.Position
	text string
}

type checkedSource struct {
	fset  *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  *types.Info
}

// checkSource resolves the names of the package and of violations. Imports stay unresolved, which is much faster.
func checkSource(t *testing.T) checkedSource {
	c := checkedSource{fset: token.NewFileSet(), info: &types.Info{Uses: map[*ast.Ident]types.Object{}}}
	parse := func(name string, source any) {
		file, err := parser.ParseFile(c.fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		c.files = append(c.files, file)
	}
	names, _ := filepath.Glob("*.go")
	if !slices.Contains(names, "replica.go") {
		t.Fatal("the package's source is not in the working directory")
	}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			parse(name, nil)
		}
	}
	parse("violations", "package replica\n"+strings.Join(violations, "\n"))
	c.pkg, _ = (&types.Config{Error: func(error) {}}).Check("replica", c.fset, c.files, c.info)
	return c
}

// ownershipFaults lists the writes to another owner's fields, and the owners that name Replica.
func (c checkedSource) ownershipFaults(t *testing.T) (faults []ownershipFault) {
	report := func(at token.Pos, format string, args ...any) {
		faults = append(faults, ownershipFault{c.fset.Position(at), fmt.Sprintf(format, args...)})
	}
	writerOf := map[types.Object]string{}
	for name, writer := range writers {
		declared := c.pkg.Scope().Lookup(name)
		if declared == nil {
			t.Fatalf("there is no type %s", name)
		}
		for field := range declared.Type().Underlying().(*types.Struct).Fields() {
			writerOf[field] = writer
		}
	}
	replica := c.pkg.Scope().Lookup("Replica")
	for field := range replica.Type().Underlying().(*types.Struct).Fields() {
		if named, ok := field.Type().(*types.Named); ok && writers[named.Obj().Name()] != "" {
			writerOf[field] = "newReplica"
		}
	}
	for _, file := range c.files {
		for _, decl := range file.Decls {
			author := declaredFor(decl)
			for node := range ast.Preorder(decl) {
				if name, ok := node.(*ast.Ident); ok && c.info.Uses[name] == replica && writers[author] != "" {
					report(name.Pos(), "%s refers back to Replica", author)
				}
				for _, field := range writtenFields(node) {
					if writer := writerOf[c.info.Uses[field]]; writer != "" && writer != author {
						report(field.Pos(), "%s writes %s, which belongs to %s", author, field.Name, writer)
					}
				}
			}
		}
	}
	return faults
}

// declaredFor returns the receiver type of a method, or the name of a function or type.
func declaredFor(decl ast.Decl) string {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Recv == nil {
			return d.Name.Name
		}
		return strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*")
	case *ast.GenDecl:
		if d.Tok == token.TYPE {
			return d.Specs[0].(*ast.TypeSpec).Name.Name
		}
	}
	return ""
}

// writtenFields returns the fields that a node changes, or whose elements it changes.
func writtenFields(node ast.Node) (fields []*ast.Ident) {
	var targets []ast.Expr
	switch n := node.(type) {
	case *ast.AssignStmt:
		targets = n.Lhs
	case *ast.IncDecStmt:
		targets = []ast.Expr{n.X}
	case *ast.CallExpr:
		if fn := types.ExprString(n.Fun); fn == "delete" || fn == "clear" {
			targets = n.Args[:1]
		}
	}
	for _, target := range targets {
		if element, ok := target.(*ast.IndexExpr); ok {
			target = element.X
		}
		if selector, ok := target.(*ast.SelectorExpr); ok {
			fields = append(fields, selector.Sel)
		}
	}
	return fields
}
