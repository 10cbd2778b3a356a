package console

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// searchText finds text in data as it is stored, and as the console displays it: JSON is indented,
// and a record's summary has one space for each run of white space. It also sees through JSON
// escapes. It is not safe for concurrent use.
type searchText struct {
	text  []byte
	whole bool // the text must equal the data
	// ignoreCase means that text is in lower case, and that data is converted before it is compared.
	ignoreCase bool
	// word is a part of the text that matching data contains literally, unless the data has escapes.
	word []byte
	// inJSON holds the text's possible normal forms. A fragment may begin inside or outside a string.
	inJSON        [][]byte
	buffer, lower []byte
}

func newSearchText(text string, whole, ignoreCase bool) *searchText {
	if ignoreCase {
		text = string(appendLower(nil, []byte(text)))
	}
	s := &searchText{text: []byte(text), whole: whole, ignoreCase: ignoreCase}
	s.inJSON = [][]byte{s.text, normalizeJSON(nil, s.text, true)}
	if strings.ContainsAny(text, jsonPunctuation+`"`) {
		s.inJSON = append(s.inJSON, normalizeJSON(nil, s.text, false))
	}
	// The longest word rejects most data cheaply. It has no spaces or punctuation, which the display may
	// change.
	beforeEscapes, _, _ := strings.Cut(text, `\`)
	for word := range strings.FieldsFuncSeq(beforeEscapes, func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune(jsonPunctuation+`"`, r)
	}) {
		if len(word) >= len(s.word) {
			s.word = []byte(word)
		}
	}
	return s
}

func (s *searchText) matches(p []byte) bool {
	p = s.folded(p)
	if !s.mayMatch(p) {
		return false
	}
	if s.matchesAny(p, s.text) {
		return true
	}
	p = bytes.TrimSpace(bytes.TrimPrefix(p, []byte("\uFEFF")))
	if isJSON := len(p) > 0 && (p[0] == '{' || p[0] == '[' || p[0] == '"'); !isJSON {
		return false
	}
	s.buffer = normalizeJSON(s.buffer[:0], p, false)
	return s.matchesAny(s.folded(s.buffer), s.inJSON...) // an escape may have hidden a capital letter
}

// mayMatch cheaply rejects most data that does not match. p must be folded.
func (s *searchText) mayMatch(p []byte) bool {
	return bytes.Contains(p, s.word) || bytes.IndexByte(p, '\\') >= 0
}

// folded returns p in the letter case in which it is compared. The result is valid until the next call.
func (s *searchText) folded(p []byte) []byte {
	if !s.ignoreCase {
		return p
	}
	s.lower = appendLower(s.lower[:0], p)
	return s.lower
}

// appendLower appends p in lower case. Unlike bytes.ToLower, it preserves bytes that are not UTF-8.
func appendLower(out, p []byte) []byte {
	for len(p) > 0 {
		r, size := utf8.DecodeRune(p)
		if r == utf8.RuneError {
			out = append(out, p[:size]...)
		} else {
			out = utf8.AppendRune(out, unicode.ToLower(r))
		}
		p = p[size:]
	}
	return out
}

func (s *searchText) matchesAny(p []byte, forms ...[]byte) bool {
	return slices.ContainsFunc(forms, func(form []byte) bool {
		if s.whole {
			return bytes.Equal(p, form)
		}
		return bytes.Contains(p, form) || bytes.IndexByte(form, ' ') >= 0 && bytes.Contains(summaryOf(p), form)
	})
}

// summaryOf returns at least the part of p that formattedBytes.Short displays, with the same spacing.
func summaryOf(p []byte) []byte {
	return bytes.Join(bytes.Fields(p[:min(len(p), summaryBytes)]), []byte(" "))
}

const (
	jsonPunctuation = "{}[],:"
	// firstPunctuationCode begins a range of bytes that do not occur in UTF-8.
	firstPunctuationCode = 0xf8
)

// normalizeJSON appends a fragment of JSON without its escapes and its white space between tokens.
// Punctuation outside strings is recoded, so that it never matches the content of a string.
func normalizeJSON(out, p []byte, inString bool) []byte {
	for len(p) > 0 {
		c, size := p[0], 1
		switch {
		case c == '"':
			out, inString = append(out, c), !inString
		case inString && c == '\\':
			var r rune
			r, size = decodeEscape(p)
			out = utf8.AppendRune(out, r)
		case inString:
			out = append(out, c)
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
		default:
			if i := strings.IndexByte(jsonPunctuation, c); i >= 0 {
				c = firstPunctuationCode + byte(i)
			}
			out = append(out, c)
		}
		p = p[size:]
	}
	return out
}

// decodeEscape decodes the JSON escape that p begins with. An invalid one stands for its backslash.
func decodeEscape(p []byte) (r rune, size int) {
	if first, ok := decodeCodeUnit(p); ok {
		second, _ := decodeCodeUnit(p[codeUnitSize:])
		if pair := utf16.DecodeRune(first, second); pair != utf8.RuneError {
			return pair, 2 * codeUnitSize
		}
		return first, codeUnitSize
	}
	if len(p) > 1 {
		if i := strings.IndexByte(`"\/bfnrt`, p[1]); i >= 0 {
			return rune("\"\\/\b\f\n\r\t"[i]), 2
		}
	}
	return '\\', 1
}

const codeUnitSize = len(`\u0000`)

func decodeCodeUnit(p []byte) (rune, bool) {
	if len(p) < codeUnitSize || p[0] != '\\' || p[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(p[2:codeUnitSize]), 16, 16)
	return rune(n), err == nil
}
