// Package terminal keeps names and data that clients chose from controlling an operator's terminal.
//
// Commands write to streams that Escaping has wrapped, so their text is safe without further care.
// Only records and files use Data, and only the commands' own cursor movements use Raw.
package terminal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

type escaper struct {
	raw io.Writer

	mu      sync.Mutex
	partial []byte // the start of a character whose rest the next write brings
}

// Escaping returns a writer that spells out invalid UTF-8 and all control characters except tab and
// line feed. JSON keeps its meaning. Text must end in a complete character, such as a line feed.
func Escaping(w io.Writer) io.Writer { return &escaper{raw: Raw(w)} }

// Raw returns the stream that Escaping wrapped, or else w.
func Raw(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.raw
	}
	return w
}

// Data returns the writer for bytes that a pipe or file must receive unchanged.
func Data(w io.Writer) io.Writer {
	if Is(w) {
		return w
	}
	return Raw(w)
}

// NewJSONEncoder returns an encoder that also escapes DEL and the C1 control characters, which
// encoding/json leaves as they are. The values keep their meaning, so this suits pipes and files too.
func NewJSONEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(jsonWriter{w}) }

// jsonWriter relies on each write being a whole document.
type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(document []byte) (int, error) {
	const del, firstByteOfC1 = 0x7f, 0xc2
	if bytes.IndexByte(document, del) < 0 && bytes.IndexByte(document, firstByteOfC1) < 0 {
		return j.w.Write(document)
	}
	return Escaping(j.w).Write(document)
}

// Is reports whether a stream is a terminal.
func Is(stream any) bool {
	if e, ok := stream.(*escaper); ok {
		stream = e.raw
	}
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// EraseLine clears the line of the cursor, and moves the cursor to its start.
func EraseLine(w io.Writer) { fmt.Fprint(Raw(w), "\r\x1b[K") }

func (e *escaper) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	rest := append(e.partial, p...)
	shown := make([]byte, 0, len(rest))
	for utf8.FullRune(rest) {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == '\r':
			shown = append(shown, `\r`...)
		case r == utf8.RuneError && size == 1, r < ' ' && r != '\n' && r != '\t':
			shown = fmt.Appendf(shown, `\x%02x`, rest[0])
		case r > ' ' && unicode.IsControl(r): // JSON encoders leave these as they are
			shown = fmt.Appendf(shown, `\u%04x`, r)
		default:
			shown = append(shown, rest[:size]...)
		}
		rest = rest[size:]
	}
	e.partial = append([]byte(nil), rest...)
	if _, err := e.raw.Write(shown); err != nil {
		return 0, err
	}
	return len(p), nil
}
