package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestProduceWarnsOfCRLineEndings(t *testing.T) {
	b := fakeCluster(t)
	mustRun(t, "", "topic", "create", "lines", "-b", b, "-p", "1", "-r", "1")
	for _, c := range []struct {
		input, flag string
		warns       bool
	}{
		{"a\rb\r", "--format=value", true},
		{strings.Repeat("a\r", 5000), "--max-message-bytes=2000", true},
		{"{\"value\":\"a\"}\r{\"value\":\"b\"}\r", "--format=json", true},
		{"a\rb\r", "--keep-cr", false},
		{"a\r\nb\rc\r\n", "--format=value", false},
	} {
		r := run(t, c.input, "produce", "--topic", "lines", "-b", b, c.flag)
		if strings.Contains(fmt.Sprint(r), "convert CR line endings") != c.warns {
			t.Errorf("%.20q with %s: %+v", c.input, c.flag, r)
		}
	}
}
