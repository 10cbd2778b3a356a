package textfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

func saved(t *testing.T, content string) string {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func encoded(t *testing.T, to encoding.Encoding, text string) string {
	content, err := to.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

type reader func(name string) (string, error)

func readLimited(name string) (string, error) { return ReadLimited(name, 1, Decode) }

func TestEveryEncodingAndLineEndGivesTheSameText(t *testing.T) {
	const text = "password=grün\n\nlast\n"
	for _, to := range []encoding.Encoding{
		unicode.UTF8, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		for _, lineEnd := range []string{"\n", "\r\n", "\r"} {
			content := encoded(t, to, strings.ReplaceAll(text, "\n", lineEnd))
			for i, read := range []reader{Read, ReadUnchecked, ReadSecret, readLimited, readYAML} {
				if got, err := read(saved(t, content+content)); got != text+text || err != nil {
					t.Errorf("reader %d, %v with %q: %q, %v", i, to, lineEnd, got, err)
				}
			}
		}
	}
}

func TestBinarySecretsAreUnchanged(t *testing.T) {
	for _, content := range []string{"\x9c\x00\r\n\xff\x01", "gr\xfcn"} {
		if got, err := ReadSecret(saved(t, content)); got != content || err != nil {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestInvalidTextIsReportedWithFileLineAndCause(t *testing.T) {
	const text = "a=1\r\nsecret=grün\r\n"
	const noMark = "line 1 contains a NUL byte, as UTF-16 without a byte order mark and UTF-32 do"
	all := []reader{Read, readLimited, readYAML, ReadSecret, ReadUnchecked}
	for _, c := range []struct {
		content, want string
		readers       []reader
	}{
		{encoded(t, charmap.ISO8859_1, text), "line 2 is not valid UTF-8", all[:3]},
		{ByteOrderMark + encoded(t, charmap.ISO8859_1, text), "line 2 is not valid UTF-8", all[:3]},
		{encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), text), noMark, all},
		{encoded(t, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), text), noMark, all},
		{encoded(t, utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), text), noMark, all},
		{encoded(t, utf32.UTF32(utf32.BigEndian, utf32.UseBOM), text), noMark, all[:3]},
		{encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), text) + "\n", "line 3 is not valid UTF-16", all},
		{"\xfe\xff\xd8\x00\x00a", "line 1 is not valid UTF-16", all},
		{"key=1\nk\x00=\x002\x00", "line 2 contains a NUL byte", all},
	} {
		name := saved(t, c.content)
		for i, read := range c.readers {
			got, err := read(name)
			if !errors.Is(err, ErrEncoding) || !strings.HasPrefix(err.Error(), name+": "+c.want) || strings.Contains(err.Error(), "secret") {
				t.Errorf("reader %d, %q: %q, %v", i, c.content, got, err)
			}
		}
	}
}

func TestStreamDoesNotHoldBackAShortLine(t *testing.T) {
	rest := strings.NewReader("later")
	r, _ := NewReader(io.MultiReader(strings.NewReader("a\n"), rest))
	if n, err := r.Read(make([]byte, 10)); n != 2 || err != nil || rest.Len() == 0 {
		t.Errorf("read %d bytes, and left %d: %v", n, rest.Len(), err)
	}
}

func TestPEMMayHaveLatin1BetweenItsBlocks(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	if got, err := ReadPEM(saved(t, "friendlyName: Z\xfcrich\r\n"+block)); !strings.HasSuffix(got, "rich\n"+block) || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := ReadPEM(saved(t, "-\x00-\x00")); !errors.Is(err, ErrEncoding) {
		t.Errorf("UTF-16 without a byte order mark: %q, %v", got, err)
	}
}
