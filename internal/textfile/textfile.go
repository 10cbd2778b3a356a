// Package textfile reads the text that operators supply, however their editor or shell saved it.
// `go test ./internal/lint` fails if other code reads such a file by itself.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// Read returns the decoded text of a file. It rejects binary files and mixed or truncated encodings.
func Read(name string) (string, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	return decodeFile(name, data)
}

// ReadLimited is Read for a file of at most maxMiB mebibytes. It reads no more than that.
func ReadLimited(name string, maxMiB int) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, int64(maxMiB)<<20+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxMiB<<20 {
		return "", fmt.Errorf("%s exceeds the limit of %d MiB: check that it is the right file, or shorten it", name, maxMiB)
	}
	return decodeFile(name, data)
}

func decodeFile(name string, data []byte) (string, error) {
	text := Decode(data)
	if before, _, found := strings.Cut(text, "\x00"); found {
		return "", fmt.Errorf("%s: line %d contains a NUL byte: save the file as UTF-8 text", name, strings.Count(before, "\n")+1)
	}
	return text, nil
}

// ReadSecret is Read for a file that may hold random bytes instead of text. Those are returned unchanged.
func ReadSecret(name string) (string, error) {
	data, err := os.ReadFile(name)
	if !utf8.Valid(data) && !LooksLikeUTF16(data) {
		return string(data), err
	}
	return Decode(data), err
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Decode converts UTF-8, UTF-16, UTF-32 with a byte order mark, or else Latin-1, to UTF-8. Lines end
// in LF, and none begins with a byte order mark, even where files were concatenated.
func Decode(data []byte) string {
	text := lineEnds.Replace(string(toUTF8(data)))
	return strings.ReplaceAll(strings.TrimLeft(text, ByteOrderMark), "\n"+ByteOrderMark, "\n")
}

func toUTF8(data []byte) []byte {
	if r, converted := NewReader(bytes.NewReader(data)); converted && len(data)%2 == 0 {
		text, _ := io.ReadAll(r) // reads from memory, and replaces what is invalid
		return text
	}
	data = bytes.TrimPrefix(data, []byte(ByteOrderMark))
	// Without a byte order mark, UTF-16 shows in the zero byte of its first character, if that is ASCII.
	var from encoding.Encoding
	switch inPairs := len(data) > 0 && len(data)%2 == 0; {
	case inPairs && data[1] == 0:
		from = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case inPairs && data[0] == 0:
		from = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case utf8.Valid(data):
		return data
	default:
		from = charmap.ISO8859_1
	}
	text, _ := from.NewDecoder().Bytes(data) // replaces what is invalid
	return text
}
