package textfile

import (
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

func TestEveryEncodingAndLineEndGivesTheSameText(t *testing.T) {
	const text = "password=grün\n\nlast\n"
	for _, to := range []encoding.Encoding{
		unicode.UTF8, unicode.UTF8BOM, charmap.ISO8859_1,
		unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM),
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	} {
		for _, lineEnd := range []string{"\n", "\r\n", "\r"} {
			content, err := to.NewEncoder().String(strings.ReplaceAll(text, "\n", lineEnd))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Read(saved(t, content+content)); got != text+text || err != nil {
				t.Errorf("%v with %q: %q, %v", to, lineEnd, got, err)
			}
		}
	}
}

func TestBinarySecretsAreUnchanged(t *testing.T) {
	for content, want := range map[string]string{"\x9c\x00\r\n\xff\x01": "\x9c\x00\r\n\xff\x01", "\xff\xfep\x00w\x00": "pw", "\ufeffpw\r\n": "pw\n"} {
		if got, err := ReadSecret(saved(t, content)); got != want || err != nil {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestMixedEncodingsAreRejected(t *testing.T) {
	for _, content := range []string{"\xff\xfep\x00w\x00\n", "key=1\nk\x00=\x002\x00"} {
		if got, err := Read(saved(t, content)); err == nil || !strings.Contains(err.Error(), "save the file as UTF-8") {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}
