package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"strings"
)

// kind says which fault a site has.
type kind string

const (
	operand    kind = "operand"   // a side of && or || is deleted
	condition  kind = "condition" // the only condition of an if or a case is never true
	errorCheck kind = "error"     // an error is taken for a success
	boundary   kind = "boundary"  // < and <= are swapped, or > and >=
	diskSync   kind = "sync"      // a file or a directory is not synced
)

var kinds = []kind{operand, condition, errorCheck, boundary, diskSync}

// site is an expression at which a fault can be planted.
type site struct {
	Package  string // its directory
	Number   int    // counts the sites of the package
	Position string
	Kind     kind
	Text     string
}

// id names the site in the environment and the log of an instrumented program.
func (s site) id() string { return fmt.Sprintf("%s:%d", s.Package, s.Number) }

func (s site) String() string { return fmt.Sprintf("%s: %s %s", s.Position, s.Kind, s.Text) }

var plainErrorCheck = regexp.MustCompile(`^\w*[eE]rr ([!=]=) nil$`)

// comparisons names the function of the probes that replaces each operator.
var comparisons = map[token.Token]string{
	token.LSS: "probeLess", token.LEQ: "probeAtMost", token.GTR: "probeGreater", token.GEQ: "probeAtLeast",
}

// rewriter wraps each site of one file in a call of a probe. It keeps the line numbers.
type rewriter struct {
	dir    string
	source []byte
	files  *token.FileSet
	sites  []site // of the package so far

	insertions map[int]string // by offset in source
	deletions  map[int]bool
	skipped    map[ast.Node]bool
}

// rewrite returns the instrumented source of a file, and appends its sites to those of the package in dir.
func rewrite(dir, path string, sites []site) (string, []site, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return "", nil, err
	}
	r := &rewriter{
		dir: dir, source: source, files: token.NewFileSet(), sites: sites,
		insertions: map[int]string{}, deletions: map[int]bool{}, skipped: map[ast.Node]bool{},
	}
	file, err := parser.ParseFile(r.files, path, source, parser.SkipObjectResolution)
	if err != nil {
		return "", nil, err
	}
	ast.Inspect(file, r.visit)
	var result strings.Builder
	for offset, b := range source {
		result.WriteString(r.insertions[offset])
		if !r.deletions[offset] {
			result.WriteByte(b)
		}
	}
	return result.String(), r.sites, nil
}

func (r *rewriter) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GenDecl:
		return n.Tok != token.CONST // a constant cannot call a function
	case *ast.ForStmt:
		r.skipped[n.Cond] = true // every loop reaches its boundary
	case *ast.ExprStmt:
		r.skipped[n.X] = true // a Sync that returns no error
	case *ast.AssignStmt:
		r.skipped[n.Rhs[0]] = len(n.Lhs) > len(n.Rhs) // a Sync with several results
	case *ast.IfStmt:
		r.wrapCondition(n.Cond)
	case *ast.SwitchStmt:
		if n.Tag != nil {
			break
		}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				r.wrapCondition(e)
			}
		}
	case *ast.CallExpr:
		if isSync(n) && !r.skipped[n] {
			r.wrap(n, diskSync, "probeSync", "func() error { return ", " }")
		}
	case *ast.BinaryExpr:
		r.wrapComparison(n)
		if isLogical(n) {
			r.wrapOperand(n.X, n.Op)
			r.wrapOperand(n.Y, n.Op)
		}
	}
	return true
}

func (r *rewriter) wrapCondition(e ast.Expr) {
	if isLogical(e) {
		return // its operands are sites
	}
	check := plainErrorCheck.FindStringSubmatch(r.text(e))
	if check == nil {
		r.wrapBool(e, condition, false)
		return
	}
	r.wrapBool(e, errorCheck, check[1] == "==")
}

func (r *rewriter) wrapOperand(e ast.Expr, operator token.Token) {
	if isLogical(e) {
		return
	}
	k := operand
	if plainErrorCheck.MatchString(r.text(e)) {
		k = errorCheck
	}
	r.wrapBool(e, k, operator == token.LAND)
}

// wrapBool adds a site whose fault gives e a constant value.
func (r *rewriter) wrapBool(e ast.Expr, k kind, faulty bool) {
	r.wrap(e, k, "probeBool", fmt.Sprintf("%t, bool(", faulty), ")")
}

// wrapComparison leaves out comparisons with zero, which mostly ask whether something is empty.
func (r *rewriter) wrapComparison(e *ast.BinaryExpr) {
	probe, isComparison := comparisons[e.Op]
	if !isComparison || r.skipped[e] || r.text(e.Y) == "0" {
		return
	}
	r.wrap(e, boundary, probe, "", "")
	operator := r.offset(e.OpPos)
	r.insertions[operator] += ","
	for i := range len(e.Op.String()) {
		r.deletions[operator+i] = true
	}
}

// wrap adds a site, and turns n into probe(NUMBER, before n after). Outer expressions must be wrapped first.
func (r *rewriter) wrap(n ast.Node, k kind, probe, before, after string) {
	number := len(r.sites)
	r.insertions[r.offset(n.Pos())] += fmt.Sprintf("%s(%d, %s", probe, number, before)
	r.insertions[r.offset(n.End())] = after + ")" + r.insertions[r.offset(n.End())]
	position := r.files.Position(n.Pos()).String()
	r.sites = append(r.sites, site{Package: r.dir, Number: number, Position: position, Kind: k, Text: r.text(n)})
}

func (r *rewriter) offset(p token.Pos) int { return r.files.Position(p).Offset }

// text returns the source of n on one line.
func (r *rewriter) text(n ast.Node) string {
	return strings.Join(strings.Fields(string(r.source[r.offset(n.Pos()):r.offset(n.End())])), " ")
}

func isLogical(e ast.Expr) bool {
	b, ok := ast.Unparen(e).(*ast.BinaryExpr)
	return ok && (b.Op == token.LAND || b.Op == token.LOR)
}

func isSync(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	syncsFile := method.Sel.Name == "Sync" && len(call.Args) == 0
	return syncsFile || method.Sel.Name == "SyncDir"
}
