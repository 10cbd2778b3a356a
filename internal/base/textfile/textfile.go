// Package textfile reads the text that operators supply. Text is UTF-8, or UTF-16 with a byte order mark.
// No other encoding is guessed, so that no password or path is misread. Invalid bytes are an error, except
// in the parts that a format ignores, such as comments.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ByteOrderMark is U+FEFF, which some editors write at the start of a UTF-8 file.
const ByteOrderMark = "\ufeff"

// ErrEncoding is part of each error about text that is not valid. Its message is the remedy.
var ErrEncoding = errors.New("save the file as UTF-8 text")

// ErrNotUTF8 is the ErrEncoding for bytes that are not valid UTF-8.
var ErrNotUTF8 = fmt.Errorf("is not valid UTF-8, but perhaps ISO-8859-1 or GBK: %w", ErrEncoding)

// Read returns the text of a file, as Decode does.
func Read(name string) (string, error) { return read(name, Decode) }

// ReadUnchecked returns the text of a file, as DecodeUnchecked does.
func ReadUnchecked(name string) (string, error) { return read(name, DecodeUnchecked) }

// ReadPEM reads PEM, which ignores all text between its blocks. OpenSSL writes names there in ISO-8859-1.
func ReadPEM(name string) (string, error) { return ReadUnchecked(name) }

// ReadSecret is Read for a file that may hold random bytes instead of text. Those are returned unchanged.
func ReadSecret(name string) (string, error) {
	return read(name, func(data []byte) (string, error) {
		if utf8.Valid(data) || LooksLikeUTF16(data) {
			return Decode(data)
		}
		return string(data), nil
	})
}

// ReadLimited reads a file of at most maxMiB mebibytes, and no more than that. decode is one of this package's
// Decode functions.
func ReadLimited(name string, maxMiB int, decode func([]byte) (string, error)) (string, error) {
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
	text, err := decode(data)
	if err != nil {
		return text, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

func read(name string, toText func([]byte) (string, error)) (string, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	text, err := toText(data)
	if err != nil {
		return text, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

// Decode returns UTF-8 whose lines end in LF. No line begins with a byte order mark, even where files
// were concatenated. An error names the line but does not quote it, because it may hold a password.
func Decode(data []byte) (string, error) {
	text, err := DecodeUnchecked(data)
	if err != nil {
		return "", err
	}
	return text, Check(text)
}

var normalizeLineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace

// DecodeUnchecked is Decode for a parser that ignores some parts of the text, and checks the others itself.
// Bytes that are not valid UTF-8 stay as they are.
func DecodeUnchecked(data []byte) (string, error) {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return "", err
	}
	text := normalizeLineEnds(string(decoded))
	if nul := strings.IndexByte(text, 0); nul >= 0 {
		return "", fmt.Errorf("line %d contains a NUL byte, as UTF-16 without a byte order mark and UTF-32 do: %w", lineAt(text, nul), ErrEncoding)
	}
	// The decoder replaces invalid UTF-16 with U+FFFD.
	if invalid := strings.IndexRune(text, utf8.RuneError); invalid >= 0 && hasUTF16Mark(data) {
		return "", fmt.Errorf("line %d is not valid UTF-16, perhaps because the file was cut off or appended to: %w", lineAt(text, invalid), ErrEncoding)
	}
	return strings.ReplaceAll(strings.TrimLeft(text, ByteOrderMark), "\n"+ByteOrderMark, "\n"), nil
}

func lineAt(text string, offset int) int { return strings.Count(text[:offset], "\n") + 1 }

// Check returns an ErrNotUTF8 for the first line of text that is not valid UTF-8.
func Check(text string) error {
	if invalid := firstInvalid(text); invalid >= 0 {
		return NotUTF8(lineAt(text, invalid))
	}
	return nil
}

// NotUTF8 returns the ErrNotUTF8 for a line, counted from 1.
func NotUTF8(line int) error { return fmt.Errorf("line %d %w", line, ErrNotUTF8) }

// firstInvalid returns the offset of the first byte that is not valid UTF-8, or -1.
func firstInvalid(text string) int {
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)) {
			return i
		}
	}
	return -1
}

// NewReader converts a stream that starts with a UTF-16 byte order mark, as the output of Windows
// PowerShell does. What is invalid in it becomes U+FFFD. Any other stream is passed on unchanged.
func NewReader(r io.Reader) (_ io.Reader, converted bool) {
	br := bufio.NewReader(r)
	// BOMOverride waits for three bytes, which would hold back a short line that is typed.
	first, err := br.Peek(1)
	switch {
	case err == io.EOF: // a terminal reports the end only once
		return bytes.NewReader(nil), false
	case string(first) != "\xff" && string(first) != "\xfe":
		return br, false
	}
	return transform.NewReader(br, unicode.BOMOverride(transform.Nop)), true
}

func hasUTF16Mark(data []byte) bool {
	return bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff"))
}

// LooksLikeUTF16 reports whether data has a UTF-16 byte order mark, or begins with ASCII characters that
// alternate with zero bytes. It lets a reader that accepts any bytes report text in the wrong encoding.
func LooksLikeUTF16(data []byte) bool {
	if hasUTF16Mark(data) {
		return true
	}
	const examined = 8
	data = bytes.TrimPrefix(data, []byte{0})
	for i, c := range data[:min(len(data), examined)] {
		if isText := c >= '\t' && c <= '~'; i%2 == 0 && !isText || i%2 == 1 && c != 0 {
			return false
		}
	}
	return len(data) >= 2
}
