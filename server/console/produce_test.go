package console

import (
	"html"
	"strings"
	"testing"
)

func TestProduceForm(t *testing.T) {
	send := start(t, newNode(t, topic("t", 1)), nil, false)
	for _, c := range []struct{ form, want string }{
		{"value=%0D%0Aa%0D%0Ab+", `{"key":null,"value":"\na\nb "}`},
		{"key=k", `{"key":"k","value":""}`},
		{"key=k&tombstone=on", `{"key":"k","value":null}`},
		{"headers=a=1=2%0D%0A%0D%0Aa=", `[{"key":"a","value":"1=2"},{"key":"a","value":""}]`},
		{"value=" + strings.Repeat("x", 100_000), "100 KB"},
		{"value=v&tombstone=on", "A tombstone has no value"},
		{"tombstone=false", "neither on nor empty"},
		{"headers=a=1%0Ab", "line 2 is not name=value"},
		{"headers=" + strings.Repeat("a=1%0A", maxHeaders+1), "accepts 100 headers"},
		{"value=%FF", "only UTF-8"},
	} {
		assertPage(t, c.want, send("POST", "/change/write-record", "step=plan&topic=t&"+c.form, ""), 200, html.EscapeString(c.want))
	}
}
