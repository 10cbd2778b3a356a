package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// recorder is added to each package. It logs an operand when that first has its deciding value.
const recorder = `package %s

import (
	undecidedfmt "fmt"
	undecidedos "os"
	undecidedatomic "sync/atomic"
)

var operandHasDecided [%d]undecidedatomic.Bool

func probeOperand(n int, deciding, value bool) bool {
	if value != deciding || operandHasDecided[n].Load() || operandHasDecided[n].Swap(true) {
		return value
	}
	f, err := undecidedos.OpenFile(%q, undecidedos.O_APPEND|undecidedos.O_WRONLY, 0)
	if err == nil {
		_, err = undecidedfmt.Fprintln(f, n)
		f.Close()
	}
	if err != nil {
		panic(err)
	}
	return value
}
`

// operand is a side of && or || that is no such expression itself.
type operand struct {
	Package  string // its directory
	Position string
	Operator string
	Text     string
}

var plainErrorCheck = regexp.MustCompile(`^(\w*[eE]rr) [!=]= nil$`)

// isErrorCheck reports whether the operand only asks if there was an error.
func (o operand) isErrorCheck() bool { return plainErrorCheck.MatchString(o.Text) }

// instrumenter writes copies of source files in which a call of probeOperand wraps each operand.
type instrumenter struct {
	out      string
	operands []operand
	copies   map[string]string // by the path of the original
}

func instrument(out string, dirs []string) error {
	in := &instrumenter{out: out, copies: map[string]string{}}
	err := os.MkdirAll(out, 0o755)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		err := in.addPackage(filepath.Clean(dir))
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	return errors.Join(
		in.writeJSON(operandsFile, in.operands),
		in.writeJSON(overlayFile, map[string]any{"Replace": in.copies}),
		os.WriteFile(filepath.Join(out, decidedFile), nil, 0o644))
}

// addPackage instruments the files that are compiled for this platform.
func (in *instrumenter) addPackage(dir string) error {
	pkg, err := build.ImportDir(dir, 0)
	if err != nil {
		return err
	}
	for _, name := range pkg.GoFiles {
		err := in.addFile(dir, name)
		if err != nil {
			return err
		}
	}
	source := fmt.Sprintf(recorder, pkg.Name, len(in.operands), filepath.Join(in.out, decidedFile))
	return in.replace(filepath.Join(dir, "undecided_probe.go"), source)
}

func (in *instrumenter) addFile(dir, name string) error {
	path := filepath.Join(dir, name)
	source, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	insertions := map[int]string{} // by offset in source
	wrap := func(side ast.Expr, operator token.Token) {
		from := files.Position(side.Pos())
		to := files.Position(side.End())
		insertions[from.Offset] += fmt.Sprintf("probeOperand(%d, %t, ", len(in.operands), operator == token.LOR)
		insertions[to.Offset] += ")"
		text := strings.Join(strings.Fields(string(source[from.Offset:to.Offset])), " ")
		in.operands = append(in.operands, operand{Package: dir, Position: from.String(), Operator: operator.String(), Text: text})
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if decl, ok := n.(*ast.GenDecl); ok && decl.Tok == token.CONST {
			return false // a constant cannot call a function
		}
		parent := logical(n)
		if parent == nil {
			return true
		}
		for _, side := range []ast.Expr{parent.X, parent.Y} {
			if logical(ast.Unparen(side)) == nil {
				wrap(side, parent.Op)
			}
		}
		return true
	})
	var result strings.Builder
	for offset, b := range source {
		result.WriteString(insertions[offset])
		result.WriteByte(b)
	}
	return in.replace(path, result.String())
}

// logical returns n if it is an && or an ||, and otherwise nil.
func logical(n ast.Node) *ast.BinaryExpr {
	b, ok := n.(*ast.BinaryExpr)
	if !ok {
		return nil
	}
	if b.Op == token.LAND || b.Op == token.LOR {
		return b
	}
	return nil
}

// replace adds a file to the overlay.
func (in *instrumenter) replace(path, source string) error {
	original, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	in.copies[original] = filepath.Join(in.out, fmt.Sprintf("%d-%s", len(in.copies), filepath.Base(path)))
	return os.WriteFile(in.copies[original], []byte(source), 0o644)
}

func (in *instrumenter) writeJSON(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(in.out, name), text, 0o644)
}
