// Package shell builds the commands that messages and pages suggest. Clients choose the names in them, and
// operators paste them, so a shell must pass each argument unchanged and run nothing else.
// internal/lint checks that no message formats a command itself.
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
	program  string // with its subcommands
	operands []string
	flags    []string // with their values
}

// Barnabas returns a command such as Barnabas("config set group", name, setting). The subcommand is not quoted.
func Barnabas(subcommand string, operands ...any) Command {
	return Program("barnabas "+subcommand, operands...)
}

// Program returns a command of another program, which must accept "--" before its operands. The name is not quoted.
func Program(name string, operands ...any) Command {
	c := Command{program: name}
	for _, operand := range operands {
		c.operands = append(c.operands, fmt.Sprint(operand))
	}
	return c
}

// With adds a flag and its value.
func (c Command) With(flag string, value any) Command {
	text := fmt.Sprint(value)
	if strings.HasPrefix(flag, "--") && resemblesFlag(text) {
		return c.Flag(flag + "=" + text)
	}
	c.flags = append(slices.Clip(c.flags), flag, text)
	return c
}

// Flag adds a flag that has no value.
func (c Command) Flag(flag string) Command {
	c.flags = append(slices.Clip(c.flags), flag)
	return c
}

// String returns the text to paste. The flags come last, unless an operand would be taken for one.
func (c Command) String() string {
	words := slices.Concat(c.operands, c.flags)
	if slices.ContainsFunc(c.operands, resemblesFlag) {
		words = slices.Concat(c.flags, []string{"--"}, c.operands)
	}
	line := c.program
	for _, word := range words {
		line += " " + Word(word)
	}
	return line
}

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
