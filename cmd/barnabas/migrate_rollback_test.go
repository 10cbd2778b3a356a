package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestSidesOfTheChrootNameTopLevelZnodes(t *testing.T) {
	for want, c := range map[string]struct{ inside, outside []string }{
		"map[a:true b:false]": {[]string{"/a", "a"}, []string{"b"}},
		`"/a/b" is not`:       {inside: []string{"/a/b"}},
		`"/" is not`:          {outside: []string{"/"}},
		"/a is in both":       {[]string{"a"}, []string{"/a"}},
	} {
		if got := fmt.Sprint(parseSides(c.inside, c.outside)); !strings.Contains(got, want) {
			t.Errorf("%v: got %s, want %s", c, got, want)
		}
	}
}
