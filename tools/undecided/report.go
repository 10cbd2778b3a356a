package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// tally counts the operands of one package. Plain error checks count only in errorChecks, if they are undecided.
type tally struct{ all, undecided, errorChecks int }

// report prints each undecided operand other than a plain error check, and then a line for each package.
func report(w io.Writer, out string) error {
	operands, decided, err := readResults(out)
	if err != nil {
		return err
	}
	var text bytes.Buffer
	packages := map[string]tally{}
	for n, o := range operands {
		t := packages[o.Package]
		isDecided := decided[strconv.Itoa(n)]
		switch {
		case o.isErrorCheck() && isDecided:
		case o.isErrorCheck():
			t.errorChecks++
		case isDecided:
			t.all++
		default:
			t.all++
			t.undecided++
			fmt.Fprintf(&text, "%s: %s %s\n", o.Position, o.Operator, o.Text)
		}
		packages[o.Package] = t
	}
	for _, name := range slices.Sorted(maps.Keys(packages)) {
		t := packages[name]
		fmt.Fprintf(&text, "%s: %d of %d operands (%.1f%%) decide nothing, besides %d plain error checks\n",
			name, t.undecided, t.all, 100*float64(t.undecided)/float64(max(t.all, 1)), t.errorChecks)
	}
	_, err = text.WriteTo(w)
	return err
}

// readResults returns the operands, and the numbers of those that have decided.
func readResults(out string) (operands []operand, decided map[string]bool, err error) {
	text, err := os.ReadFile(filepath.Join(out, operandsFile))
	if err != nil {
		return nil, nil, err
	}
	err = json.Unmarshal(text, &operands)
	if err != nil {
		return nil, nil, err
	}
	text, err = os.ReadFile(filepath.Join(out, decidedFile))
	decided = map[string]bool{}
	for number := range strings.FieldsSeq(string(text)) {
		decided[number] = true
	}
	return operands, decided, err
}
