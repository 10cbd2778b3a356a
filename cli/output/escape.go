package output

import (
	"strconv"
	"strings"
	"unicode"
)

// Escape escapes control characters, so that names chosen by clients cannot add lines or
// columns to the output.
func Escape(text string) string {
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
