package jmxrules

import "testing"

func TestFlagForUnicodeClassesLeavesMatchingGreedy(t *testing.T) {
	for java, want := range map[string]string{
		`(?U)name=(\w+)`: "BytesUp", `(?iU:NAME=(\w+))`: "BytesUp", `name=Bytes([(?U)]+)`: "U",
	} {
		p, err := compilePattern(java)
		if err != nil {
			t.Fatal(err)
		}
		match, err := p.match("name=BytesUp")
		if err != nil || match == nil || match.GroupByNumber(1).String() != want {
			t.Errorf("%s: %v, %v, want %s", java, match, err, want)
		}
	}
}
