package textfile

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// This file serves the formats whose parsers need valid text even in comments.

// ReadCommented returns the text of a file, as DecodeCommented does.
func ReadCommented(name string, comments *lazyregexp.Regexp) (string, error) {
	return read(name, func(data []byte) (string, error) { return DecodeCommented(data, comments) })
}

// DecodeCommented is Decode for a format whose comments are the first group of a pattern. It replaces their
// invalid bytes with question marks. A match without that group skips text, such as a string, that has no comment.
func DecodeCommented(data []byte, comments *lazyregexp.Regexp) (string, error) {
	text, err := DecodeUnchecked(data)
	if err != nil || utf8.ValidString(text) {
		return text, err
	}
	text = repairComments(text, comments)
	return text, Check(text)
}

func repairComments(text string, comments *lazyregexp.Regexp) string {
	var repaired strings.Builder
	copied := 0
	for _, at := range comments.FindAllStringSubmatchIndex(text, -1) {
		if start, end := at[2], at[3]; start >= 0 {
			repaired.WriteString(text[copied:start])
			repaired.WriteString(strings.ToValidUTF8(text[start:end], "?"))
			copied = end
		}
	}
	return repaired.String() + text[copied:]
}

// invalidMark stands for invalid bytes while YAML is parsed. It is a private-use character.
const invalidMark = '\U0010FFFD'

// possibleYAMLComment also matches inside a scalar, which only the parser can recognize.
var possibleYAMLComment = lazyregexp.New(`(?m)(?:^|\s)(#.*)`)

// DecodeYAML is Decode for YAML, whose comments may have invalid bytes. It leaves syntax errors to the caller.
func DecodeYAML(data []byte) (string, error) {
	text, err := DecodeUnchecked(data)
	if err != nil || utf8.ValidString(text) {
		return text, err
	}
	if err := Check(repairComments(text, possibleYAMLComment)); err != nil {
		return "", err
	}
	text = markInvalid(text)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		if decoder.Decode(&document) != nil { // the end, or a syntax error
			return text, nil
		}
		if line := markedLine(&document); line > 0 {
			return "", NotUTF8(line)
		}
	}
}

// markInvalid replaces all that is not ASCII from each line's first invalid byte on. Text in another encoding
// can contain valid UTF-8 by chance, which YAML may reject or read as a line break.
func markInvalid(text string) string {
	mark := func(r rune) rune {
		if r >= utf8.RuneSelf {
			return invalidMark
		}
		return r
	}
	var marked strings.Builder
	for line := range strings.Lines(text) {
		if invalid := firstInvalid(line); invalid >= 0 {
			line = line[:invalid] + strings.Map(mark, line[invalid:])
		}
		marked.WriteString(line)
	}
	return marked.String()
}

// markedLine returns the line at which the first scalar with an invalidMark begins, or 0.
func markedLine(n *yaml.Node) (line int) {
	if strings.ContainsRune(n.Value, invalidMark) {
		return n.Line
	}
	for _, child := range n.Content {
		line = cmp.Or(line, markedLine(child))
	}
	return line
}
