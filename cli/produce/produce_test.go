package produce

import (
	"bufio"
	"strings"
	"testing"
)

func TestAckKey(t *testing.T) {
	for in, want := range map[string]string{"12": "12", "": `""`, "-": `"-"`, "a b": `"a b"`, "\xff": `"\xff"`} {
		if got := ackKey([]byte(in)); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
	}
	if got := ackKey(nil); got != "-" {
		t.Error(got)
	}
}

func TestLongLineIsNotKeptInMemory(t *testing.T) {
	long := strings.Repeat("x", 3<<20)
	if line, err := readLine(bufio.NewReader(strings.NewReader(long+"\n")), 1000); err != nil || !line.tooLong || line.text != nil {
		t.Errorf("kept %d bytes: %v", len(line.text), err)
	}
}
