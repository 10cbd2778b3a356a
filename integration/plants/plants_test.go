package main

import (
	"strings"
	"testing"
)

func TestDirectivesDoNotDependOnTheCodeTheyChange(t *testing.T) {
	const on = `enabledPlant == "p"`
	for source, want := range map[string]string{
		"//plant:p n++\nf()":                              "if " + on + " { n++ }\nf()",
		"//plant:p skip\nreworded(1,\n2) // why\ng()":     "\nif !(" + on + ") { reworded(1,\n2) } // why\ng()",
		"//plant:p skip if n > 1\nf()":                    "\nif !(" + on + " && (n > 1)) { f() }",
		"//plant:p condition a\nif f(); a || b {}":        "\nif f(); " + on + " && (a) || !(" + on + ") && (a || b) {}",
		"switch {\n//plant:p condition false\ncase a:\n}": "switch {\n\ncase " + on + " && (false) || !(" + on + ") && (a):\n}",
		"//plant:p condition a\nf()":                      "x.go:3:1: condition must precede an if, or a case with one expression",
		"//plant:p skip":                                  "x.go:3:1: skip must precede a statement",
	} {
		out, err := expand("x.go", "package x\nfunc _() {\n"+source+"\n}")
		got := strings.TrimSuffix(strings.TrimPrefix(out.source, "package x\nfunc _() {\n"), "\n}")
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", source, got, want)
		}
	}
}
