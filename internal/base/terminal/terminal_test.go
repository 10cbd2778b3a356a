package terminal

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestControlsAreEscapedHoweverWritesAreSplit(t *testing.T) {
	const text, want = "ü€\x1b[2J\a\r\u009b\x9b\xe2\x82\x7f\t\ufffd\n", `ü€\x1b[2J\x07\r\u009b\x9b\xe2\x82\u007f` + "\t\ufffd\n"
	for size := 1; size <= len(text); size++ {
		var shown strings.Builder
		w := Escaping(&shown)
		for part := range slices.Chunk([]byte(text), size) {
			if n, err := w.Write(part); n != len(part) || err != nil {
				t.Fatal(n, err)
			}
		}
		if shown.String() != want {
			t.Errorf("in writes of %d bytes: %q", size, shown.String())
		}
	}
}

func TestJSONAndPipedDataAreUnchanged(t *testing.T) {
	const name = "\x00\x1b\r\x7f\u009bü"
	var encoded, piped strings.Builder
	var decoded string
	if err := json.NewEncoder(Escaping(&encoded)).Encode(name); err != nil || json.Unmarshal([]byte(encoded.String()), &decoded) != nil || decoded != name {
		t.Errorf("JSON %q: %v", encoded.String(), err)
	}
	if _, err := io.WriteString(Data(Escaping(&piped)), name+"\xe2"); err != nil || piped.String() != name+"\xe2" {
		t.Errorf("data %q: %v", piped.String(), err)
	}
}
