// Package javatext decodes UTF-8 as Java does. Kafka accepts any bytes in a string, and stores and compares the
// decoded text. A name that a client sends in another encoding therefore matches what Kafka has stored only if
// exactly the same bytes are replaced.
package javatext

import (
	"strings"
	"unicode/utf8"
)

// Decode returns what Java's new String(bytes, UTF_8) makes of s: each malformed sequence becomes one U+FFFD.
// The result can be three times as long as s. Go's conversion to runes differs, because it replaces each byte,
// and so does strings.ToValidUTF8, which replaces each run of sequences.
func Decode(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	var decoded strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			size = malformedLength(s)
		}
		decoded.WriteRune(r)
		s = s[size:]
	}
	return decoded.String()
}

// malformedLength returns the length of the malformed sequence at the start of s. That is the longest prefix of
// a valid sequence, or else one byte. Unlike Unicode's recommendation, Java counts the encoding of a surrogate
// as one sequence.
func malformedLength(s string) int {
	const longest = utf8.UTFMax - 1 // a truncated sequence of four bytes, or a surrogate
	n := 1
	if len(s) > 1 && beginsLongSequence(s[0], s[1]) {
		for n < min(len(s), longest) && !utf8.RuneStart(s[n]) {
			n++
		}
	}
	return n
}

// beginsLongSequence reports whether a sequence of three or four bytes can begin with first, if second is a
// continuation byte.
func beginsLongSequence(first, second byte) bool {
	switch first {
	case 0xe0:
		return second >= 0xa0 // lower ones are overlong
	case 0xf0:
		return second >= 0x90 // likewise
	case 0xf4:
		return second < 0x90 // higher ones exceed U+10FFFF
	}
	return first > 0xe0 && first < 0xf4
}
