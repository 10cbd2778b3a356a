package cli

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// harmless spells control characters out. Clients choose their names, and a terminal would obey what is in them.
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

// printf is for lines with texts that clients have chosen.
func (a *app) printf(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = escapeControls(text)
		}
	}
	fmt.Fprintf(a.Out, format, args...)
}
