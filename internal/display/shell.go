package display

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// plainWord needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes a word for the shell. It escapes control characters, which a terminal would
// interpret, because names may come from untrusted clients.
func ShellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if strings.ContainsFunc(word, unicode.IsControl) {
		b := []byte("$'")
		for _, c := range []byte(word) {
			if c < ' ' || c > '~' || c == '\'' || c == '\\' {
				b = fmt.Appendf(b, `\x%02x`, c)
			} else {
				b = append(b, c)
			}
		}
		return string(append(b, '\''))
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
