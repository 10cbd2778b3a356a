package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mayFormatCommands lists the directories whose messages no operator of a cluster reads, and the one that builds commands.
var mayFormatCommands = []string{"internal/base/shell", "tools/lint", "tools/lint", "internal/testtool", "integration", "bench", "tools"}

// variable stands for the parts of a message that are only known at run time.
const variable = "\x00"

var (
	formatVerb     = regexp.MustCompile(`%[-+#0-9.*\[\]]*[a-zA-Z]`)
	templateAction = regexp.MustCompile(`\{\{.*?\}\}`)
	codeSpan       = regexp.MustCompile("`[^`]*`|<code>.*?</code>")
	// commandStart matches how a command begins if no backticks set it apart. Prose also begins with "barnabas".
	commandStart = `(?:barnabas (?:acl|backup|cluster|config|consume|data|dev|group|log|migrate|mirror|produce|profile|quota|server|topic|txn|user|verify|zk)` +
		`|sudo|journalctl|systemctl|dd|chown|chmod|kafka-[a-z-]+\.sh)`
	// bareCommand matches a command that has a variable before its clause ends.
	bareCommand = regexp.MustCompile(`(?:^|[\s(>])` + commandStart + `(?: [^\s(]*[^\s(,;:.)])*? [^\s(]*\x00`)
	// addedFlag matches a flag with a variable value that the code adds to a command, or asks the reader to add.
	addedFlag = regexp.MustCompile(`(?:^|\x00|\b(?:add|pass|use|with|as)) --[a-z.-]+[ =][^\s,;:]*\x00`)
)

// formatsCommand reports whether a message puts a variable into a command.
func formatsCommand(message string) bool {
	for _, span := range codeSpan.FindAllString(message, -1) {
		hasArguments := strings.Contains(span, " ")
		if hasArguments && strings.Contains(span, variable) {
			return true
		}
	}
	prose := codeSpan.ReplaceAllString(message, ";")
	return bareCommand.MatchString(prose) || addedFlag.MatchString(prose)
}

// Commands reports each message that formats or concatenates a command instead of using internal/base/shell.
// Tests and the examples in the help are exempt.
func Commands(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		if f.Test || f.Generated() || slices.ContainsFunc(mayFormatCommands, func(dir string) bool { return within(f.Dir, dir) }) {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if isExample(n) {
				return false
			}
			expr, ok := n.(ast.Expr)
			if ok && formatsCommand(messageOf(expr)) {
				faults = append(faults, t.fault(n.Pos(), "a command with a variable may be unsafe to paste: build it with internal/base/shell"))
				return false
			}
			return true
		})
	}
	return sorted(faults)
}

func isExample(n ast.Node) bool {
	field, ok := n.(*ast.KeyValueExpr)
	if !ok {
		return false
	}
	name, ok := field.Key.(*ast.Ident)
	return ok && name.Name == "Example"
}

// messageOf returns the text of a string literal or a concatenation. Anything else is a variable.
func messageOf(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.BasicLit:
		if e.Kind == token.STRING {
			text, _ := strconv.Unquote(e.Value) // the parser has accepted it
			return formatVerb.ReplaceAllString(strings.ReplaceAll(text, "%%", ""), variable)
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return messageOf(e.X) + messageOf(e.Y)
		}
	}
	return variable
}

// TemplateFormatsCommand reports whether a line of a page's template puts an action into a command.
func TemplateFormatsCommand(line string) bool {
	return formatsCommand(templateAction.ReplaceAllString(line, variable))
}
