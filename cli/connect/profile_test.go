package connect

import (
	"maps"
	"path/filepath"
	"testing"
)

func TestSavedSettingsAreReadBack(t *testing.T) {
	file := filepath.Join(t.TempDir(), "p.properties")
	want := map[string]string{"sasl.password": "a\x00b\\u0000\r\n\tü"}
	if err := WritePrivateFile(file, FormatProperties(want)); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadProperties(file, nil); err != nil || !maps.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
}
