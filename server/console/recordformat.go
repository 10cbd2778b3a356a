package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file formats keys, values and znode data for display. The parameter as is the user's choice of format:
// auto, text or hex. The size limits are in records.go.

// rawBytes is a prefix of a byte string, with its full length.
type rawBytes struct {
	p    []byte
	size int
}

func beginning(p []byte) rawBytes {
	return rawBytes{slices.Clone(p[:min(len(p), maxShownBytes)]), len(p)}
}

// formattedBytes is a byte string formatted for display.
type formattedBytes struct {
	Kind      string // text, json, hex, null or empty
	Text      string
	More      int64 // bytes that are left out
	Undecoded error // schema decoding error
}

// Short is the beginning, in one line.
func (s formattedBytes) Short() string {
	line := strings.Join(strings.Fields(s.Text[:min(len(s.Text), summaryBytes)]), " ")
	return strings.ToValidUTF8(line, "")
}

// decoded formats bytes using their schema, if they have one and are not truncated.
func decoded(v *visit, subject string, of rawBytes, as string) formattedBytes {
	if as != "auto" || of.size == 0 || of.size > len(of.p) {
		return readable(of, as)
	}
	text, err := v.node.Decode(v.Context(), subject, of.p)
	if text != nil {
		of = beginning(text)
	}
	s := readable(of, as)
	s.Undecoded = err
	return s
}

// readable formats bytes as JSON, text or a hex dump.
func readable(of rawBytes, as string) formattedBytes {
	p, more := of.p, int64(of.size-len(of.p))
	switch {
	case p == nil:
		return formattedBytes{Kind: "null"}
	case len(p) == 0:
		return formattedBytes{Kind: "empty"}
	}
	if as == "auto" && (p[0] == '{' || p[0] == '[') && more == 0 && depth(p) <= maxJSONDepth {
		var b bytes.Buffer
		if json.Indent(&b, p, "", "  ") == nil && b.Len() <= maxIndentGrowth*len(p) {
			return formattedBytes{Kind: "json", Text: b.String()}
		}
	}
	if as == "hex" || as == "auto" && !isText(p, more > 0) {
		return formattedBytes{Kind: "hex", Text: strings.TrimSuffix(hex.Dump(p), "\n"), More: more}
	}
	if more > 0 {
		p = withoutSplitRune(p)
	}
	return formattedBytes{Kind: "text", Text: strings.ToValidUTF8(string(p), "\uFFFD"), More: int64(of.size - len(p))}
}

// withoutSplitRune drops the beginning of a character that truncation has left at the end of p.
func withoutSplitRune(p []byte) []byte {
	for i := max(len(p)-utf8.UTFMax+1, 0); i < len(p); i++ {
		if !utf8.FullRune(p[i:]) {
			return p[:i]
		}
	}
	return p
}

// depth is how deep JSON is nested.
func depth(p []byte) (deepest int) {
	at, inText := 0, false
	for i := 0; i < len(p); i++ {
		switch c := p[i]; {
		case c == '\\':
			i++
		case c == '"':
			inText = !inText
		case inText:
		case c == '{' || c == '[':
			at++
			deepest = max(deepest, at)
		case c == '}' || c == ']':
			at--
		}
	}
	return deepest
}

// isText reports whether p is printable UTF-8. If cut is set, the last rune may be incomplete.
func isText(p []byte, cut bool) bool {
	for len(p) > 0 {
		r, n := utf8.DecodeRune(p)
		if r == utf8.RuneError && n == 1 {
			return cut && len(p) < utf8.UTFMax
		}
		if !unicode.IsGraphic(r) && !unicode.IsSpace(r) {
			return false
		}
		p = p[n:]
	}
	return true
}
