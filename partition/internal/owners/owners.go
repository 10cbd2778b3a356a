// Package owners checks that the parts of a large type alone change their fields, and do not depend
// on the whole. It reads the package in the working directory.
package owners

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

// Rules describes one large type.
type Rules struct {
	Package, Whole string
	// Constructor is the only function that may assign a whole part.
	Constructor string
	// Writers maps each type with protected fields to the type whose methods may write them.
	Writers map[string]string
	// Atomics also counts the methods of package atomic as writes.
	Atomics bool
	// Violations are declarations of one line that each break one rule. They show that the check works.
	Violations []string
}

// CheckWrites reports the writes to another part's fields, and the parts that name the whole.
func (r Rules) CheckWrites(t *testing.T) {
	c := r.checkSource(t)
	lines := map[int]int{}
	for _, fault := range c.ownershipFaults(t) {
		if fault.at.Filename == "violations" {
			lines[fault.at.Line]++
		} else {
			t.Errorf("%v: %s", fault.at, fault.text)
		}
	}
	for i, source := range r.Violations {
		if got := lines[i+2]; got != 1 {
			t.Errorf("%s: got %d faults, want one", source, got)
		}
	}
}

type ownershipFault struct {
	at   token.Position
	text string
}

type checkedSource struct {
	Rules
	fset  *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  *types.Info
}

// checkSource resolves the names of the package and of violations. Imports stay unresolved, which is much faster.
func (r Rules) checkSource(t *testing.T) checkedSource {
	c := checkedSource{Rules: r, fset: token.NewFileSet(), info: &types.Info{Uses: map[*ast.Ident]types.Object{}}}
	parse := func(name string, source any) {
		file, err := parser.ParseFile(c.fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		c.files = append(c.files, file)
	}
	names, _ := filepath.Glob("*.go")
	if !slices.Contains(names, r.Package+".go") {
		t.Fatal("the package's source is not in the working directory")
	}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			parse(name, nil)
		}
	}
	parse("violations", "package "+r.Package+"\n"+strings.Join(r.Violations, "\n"))
	c.pkg, _ = (&types.Config{Error: func(error) {}}).Check(r.Package, c.fset, c.files, c.info)
	return c
}

// ownershipFaults lists the writes to another owner's fields, and the owners that name the whole.
func (c checkedSource) ownershipFaults(t *testing.T) (faults []ownershipFault) {
	report := func(at token.Pos, format string, args ...any) {
		faults = append(faults, ownershipFault{c.fset.Position(at), fmt.Sprintf(format, args...)})
	}
	writerOf := map[types.Object]string{}
	for name, writer := range c.Writers {
		declared := c.pkg.Scope().Lookup(name)
		if declared == nil {
			t.Fatalf("there is no type %s", name)
		}
		for field := range declared.Type().Underlying().(*types.Struct).Fields() {
			writerOf[field] = writer
		}
	}
	whole := c.pkg.Scope().Lookup(c.Whole)
	for field := range whole.Type().Underlying().(*types.Struct).Fields() {
		if named, ok := field.Type().(*types.Named); ok && c.Writers[named.Obj().Name()] != "" {
			writerOf[field] = c.Constructor
		}
	}
	for _, file := range c.files {
		for _, decl := range file.Decls {
			author := declaredFor(decl)
			for node := range ast.Preorder(decl) {
				if name, ok := node.(*ast.Ident); ok && c.info.Uses[name] == whole && c.Writers[author] != "" {
					report(name.Pos(), "%s refers back to %s", author, c.Whole)
				}
				for _, field := range c.writtenFields(node) {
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
func (r Rules) writtenFields(node ast.Node) (fields []*ast.Ident) {
	var targets []ast.Expr
	switch n := node.(type) {
	case *ast.AssignStmt:
		targets = n.Lhs
	case *ast.IncDecStmt:
		targets = []ast.Expr{n.X}
	case *ast.CallExpr:
		if fn := types.ExprString(n.Fun); fn == "delete" || fn == "clear" {
			targets = n.Args[:1]
		} else if method, ok := n.Fun.(*ast.SelectorExpr); ok && r.Atomics && slices.Contains([]string{"Store", "Swap", "CompareAndSwap", "Add"}, method.Sel.Name) {
			targets = []ast.Expr{method.X}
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
