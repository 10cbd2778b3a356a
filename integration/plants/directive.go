package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
)

const directive = "//plant:"

// edit replaces a range of the source.
type edit struct {
	from, to token.Pos
	text     string
}

// expanded is a source file whose directives have become code. Line numbers are unchanged.
type expanded struct {
	pkg, source string
	plants      []string
}

func expand(filename, source string) (expanded, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, filename, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return expanded{}, err
	}
	var names []string
	var edits []edit
	for _, group := range file.Comments {
		for _, c := range group.List {
			rest, found := strings.CutPrefix(c.Text, directive)
			if !found {
				continue
			}
			name, action, _ := strings.Cut(rest, " ")
			more, err := editsFor(c, statementAfter(file, c.End()), fmt.Sprintf("enabledPlant == %q", name), action)
			if err != nil {
				return expanded{}, fmt.Errorf("%s: %w", fset.Position(c.Pos()), err)
			}
			names, edits = append(names, name), append(edits, more...)
		}
	}
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(b.from, a.from) })
	for _, e := range edits {
		source = source[:e.from-file.FileStart] + e.text + source[e.to-file.FileStart:]
	}
	return expanded{file.Name.Name, source, names}, nil
}

// editsFor translates one directive. enabled is the expression that is true when its bug is selected.
func editsFor(c *ast.Comment, next ast.Stmt, enabled, action string) ([]edit, error) {
	wrap := func(n ast.Node, before, after string) []edit {
		return []edit{{c.Pos(), c.End(), ""}, {n.Pos(), n.Pos(), before}, {n.End(), n.End(), after}}
	}
	switch keyword, argument, _ := strings.Cut(action, " "); keyword {
	case "skip":
		if next == nil {
			return nil, errors.New("skip must precede a statement")
		}
		if argument != "" {
			enabled += " && (" + strings.TrimPrefix(argument, "if ") + ")"
		}
		return wrap(next, "if !("+enabled+") { ", " }"), nil
	case "condition":
		before := fmt.Sprintf("%[1]s && (%[2]s) || !(%[1]s) && (", enabled, argument)
		if s, ok := next.(*ast.IfStmt); ok {
			return wrap(s.Cond, before, ")"), nil
		}
		if s, ok := next.(*ast.CaseClause); ok && len(s.List) == 1 {
			return wrap(s.List[0], before, ")"), nil
		}
		return nil, errors.New("condition must precede an if, or a case with one expression")
	}
	return []edit{{c.Pos(), c.End(), "if " + enabled + " { " + action + " }"}}, nil
}

func statementAfter(file *ast.File, pos token.Pos) ast.Stmt {
	for n := range ast.Preorder(file) {
		if s, ok := n.(ast.Stmt); ok && s.Pos() > pos {
			return s
		}
	}
	return nil
}
