package usage

import (
	"strings"
	"unicode/utf8"
)

// Placeholders that end a pattern.
const (
	anyID   = "<id>"   // a generated part, and all that follows it
	anyWord = "<word>" // the last word of a name without a generated part
)

// maxName is the number of bytes of a name that determine its pattern.
const maxName = 200

// Pattern returns what the names that one application generates have in common: "sink-3-10021"
// and "sink-4-10022" both give "sink-<id>". Random letters cannot be told from a word, so names
// without a counter or UUID lose their last word: "job-xkzp" gives "job-<word>".
//
// Patterns are never stored and never change the result of a command, so releases may differ.
func Pattern(name string) string {
	if prefix, generated := stablePrefix(name); generated {
		return prefix + anyID
	}
	if last := strings.LastIndexFunc(name, isSeparator); last > 0 {
		return name[:last+1] + anyWord
	}
	return name
}

// PathPattern is Pattern for a znode path, whose last word is significant.
func PathPattern(path string) string {
	if prefix, generated := stablePrefix(path); generated {
		return prefix + anyID
	}
	return path
}

// Selects reports whether name has the given pattern or, if selector is no pattern, that prefix.
func Selects(selector, name string) bool {
	if strings.HasSuffix(selector, anyID) || strings.HasSuffix(selector, anyWord) {
		return Pattern(name) == selector
	}
	return strings.HasPrefix(name, selector)
}

// stablePrefix returns the part of name before its first generated word, if it has one. A short
// number inside a name, as in "team2-orders" or "eu-1-orders", does not count as generated.
func stablePrefix(name string) (prefix string, generated bool) {
	tooLong := len(name) > maxName
	if tooLong {
		name = strings.ToValidUTF8(name[:maxName], "")
	}
	stable := 0 // where the run of numbers that precedes the current word begins
	for start, end := 0, 0; start < len(name); start = end + 1 {
		end = len(name)
		if n := strings.IndexFunc(name[start:], isSeparator); n >= 0 {
			end = start + n
		}
		word := name[start:end]
		stem := strings.TrimRightFunc(word, isDigit)
		digits := len(word) - len(stem)
		// A word is generated if it looks random, like a part of a UUID or a mix of letters and digits, or if
		// it ends in a counter: at least three digits, or any digits at the end of the name.
		hexadecimal := len(word) >= 8 && strings.Trim(word, "0123456789abcdefABCDEF") == ""
		random := hexadecimal || len(word) >= 5 && strings.ContainsFunc(stem, isDigit)
		counter := digits >= 3 || digits > 0 && end == len(name)
		switch {
		case random, counter && stem == "":
			return name[:stable], true
		case counter:
			return name[:start+len(stem)], true
		case stem != "" || start == 0 && word == "":
			stable = end + 1
		}
	}
	return name, tooLong
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

func isSeparator(r rune) bool {
	letter := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
	return r < utf8.RuneSelf && !letter && !isDigit(r)
}
