package cli

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// escapeControls escapes control characters, so that names chosen by clients cannot inject terminal
// escape sequences.
func escapeControls(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsControl(r) {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// printf writes to standard output, escaping control characters in string arguments.
func (a *app) printf(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = escapeControls(text)
		}
	}
	fmt.Fprintf(a.Out, format, args...)
}
