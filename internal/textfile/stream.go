package textfile

import (
	"bufio"
	"bytes"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// ByteOrderMark is U+FEFF, which some editors write at the start of a UTF-8 file.
const ByteOrderMark = "\ufeff"

// NewReader converts input that starts with a UTF-16 or UTF-32 byte order mark to UTF-8. Windows
// PowerShell redirects output as UTF-16.
func NewReader(r io.Reader) (_ io.Reader, converted bool) {
	br := bufio.NewReader(r)
	if _, err := br.Peek(1); err == io.EOF { // a terminal reports the end only once
		return bytes.NewReader(nil), false
	}
	var from encoding.Encoding
	switch {
	case startsWith(br, "\xff\xfe\x00\x00"), startsWith(br, "\x00\x00\xfe\xff"):
		from = utf32.UTF32(utf32.LittleEndian, utf32.ExpectBOM)
	case startsWith(br, "\xff\xfe"), startsWith(br, "\xfe\xff"):
		from = unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM)
	default:
		return br, false
	}
	return from.NewDecoder().Reader(br), true
}

// startsWith reads no further than the first difference, because a terminal would block.
func startsWith(br *bufio.Reader, prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if got, _ := br.Peek(n); string(got) != prefix[:n] {
			return false
		}
	}
	return true
}

// LooksLikeUTF16 reports whether a line has a UTF-16 byte order mark, or begins with ASCII characters
// that alternate with zero bytes.
func LooksLikeUTF16(line []byte) bool {
	if bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff")) {
		return true
	}
	const examined = 8
	line = bytes.TrimPrefix(line, []byte{0})
	for i, c := range line[:min(len(line), examined)] {
		if isText := c >= '\t' && c <= '~'; i%2 == 0 && !isText || i%2 == 1 && c != 0 {
			return false
		}
	}
	return len(line) >= 2
}
