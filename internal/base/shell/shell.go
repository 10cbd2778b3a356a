// Package shell builds the commands that messages and pages suggest. Clients choose the names in them, and
// operators paste them, so a shell must pass each argument unchanged and run nothing else.
// tools/lint checks that no message formats a command itself.
package shell

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command is a command line. Its methods return a changed copy. Operands and values are formatted as by fmt.Sprint.
type Command struct {
	program  []string // with its subcommands
	operands []string
	flags    []string // with their values
}

// Barnabas returns a command such as Barnabas("config set group", name, setting).
func Barnabas(subcommand string, operands ...any) Command {
	c := Program("barnabas", operands...)
	c.program = append(c.program, strings.Fields(subcommand)...)
	return c
}

// Program returns a command of another program, which must accept "--" before its operands.
func Program(name string, operands ...any) Command {
	c := Command{program: []string{name}}
	for _, operand := range operands {
		c.operands = append(c.operands, fmt.Sprint(operand))
	}
	return c
}

// Operands adds operands.
func (c Command) Operands(operands ...string) Command {
	c.operands = slices.Concat(c.operands, operands)
	return c
}

// With adds a flag and its value, which may begin with a dash.
func (c Command) With(flag string, value any) Command {
	return c.Flag(flag, fmt.Sprint(value))
}

// Flag adds flags, each followed by its value if it has one.
func (c Command) Flag(flags ...string) Command {
	c.flags = slices.Concat(c.flags, flags)
	return c
}

// String returns the text to paste. The flags come last, unless an operand would be taken for one.
func (c Command) String() string {
	words := slices.Concat(c.operands, c.flags)
	if slices.ContainsFunc(c.operands, resemblesFlag) {
		words = slices.Concat(c.flags, []string{"--"}, c.operands)
	}
	words = slices.Concat(c.program, words)
	for i, word := range words {
		words[i] = Word(word)
	}
	return strings.Join(words, " ")
}

// Option returns a flag and its value, for a message that asks to add them to a command.
func Option(flag string, value any) string { return Command{}.With(flag, value).String() }

// Code returns the command between backticks, which set it apart in a sentence.
func (c Command) Code() string { return "`" + c.String() + "`" }

func resemblesFlag(word string) bool { return strings.HasPrefix(word, "-") }

// plainWord needs no quotes. zsh expands a word that begins with an equals sign.
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// Word quotes one argument. The result has no backtick, no invisible character and no run of spaces, so it is the
// same after a terminal or a browser has shown it.
//
// No argument can hold a NUL, and bash would end the word there, which might name something else. It is
// therefore spelled out.
func Word(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	word = strings.ReplaceAll(word, "\x00", `\0`)
	if survivesDisplay(word) {
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	quoted := []byte("$'")
	for _, c := range []byte(word) {
		if c <= ' ' || c > '~' || strings.IndexByte("'\\`!", c) >= 0 {
			quoted = fmt.Appendf(quoted, `\x%02x`, c)
		} else {
			quoted = append(quoted, c)
		}
	}
	return string(append(quoted, '\''))
}

func survivesDisplay(word string) bool {
	isAltered := func(r rune) bool { return r == '`' || !unicode.IsPrint(r) }
	return utf8.ValidString(word) && !strings.ContainsFunc(word, isAltered) && !strings.Contains(word, "  ")
}
