package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestRowCodecsMatchTheLayout(t *testing.T) {
	layout, err := os.ReadFile("../../rows.layout")
	if err != nil {
		t.Fatal(err)
	}
	want, err := rowCodecs(string(layout))
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../../rows_gen.go")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Error("rows_gen.go differs from rows.layout: run `make generate`")
	}
}

func TestInvalidLayoutsAreRejected(t *testing.T) {
	for layout, want := range map[string]string{
		"\t1 A int":                 "rows.layout:1: expected the name of a type",
		"T\n\t1 A":                  `rows.layout:2: expected "number name encoding`,
		"T\n\t1 A int if":           `rows.layout:2: expected "number name encoding`,
		"T\n\t1 A int unless r.B":   `rows.layout:2: expected "number name encoding`,
		"T\n\tthen":                 `rows.layout:2: expected "number name encoding`,
		"T\n\t0 A int":              "rows.layout:2: expected a field number above 0, not 0",
		"T\n\t1 A int\n\t1 B int":   "rows.layout:3: expected a field number above 1, not 1",
		"T\n\t2 A int\n\t1 B int":   "rows.layout:3: expected a field number above 2, not 1",
		"T\n\t1 A float":            "rows.layout:2: unknown encoding float",
		"T\n\t1 A int if r.B == ((": "not valid Go",

		"T\n\t99999999999999999999 A int": "rows.layout:2: expected a field number",
	} {
		if _, err := rowCodecs(layout); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", layout, err, want)
		}
	}
}
