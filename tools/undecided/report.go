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
	"strings"
)

// tally counts the sites of one package by their kind.
type tally struct{ all, undecided map[kind]int }

// report prints each site that has not decided, and then a line for each package.
func report(w io.Writer, out string) error {
	sites, err := readSites(out)
	if err != nil {
		return err
	}
	decided, err := readDecided(filepath.Join(out, decidedFile))
	if err != nil {
		return err
	}
	var text bytes.Buffer
	packages := map[string]tally{}
	for _, s := range sites {
		t, known := packages[s.Package]
		if !known {
			t = tally{all: map[kind]int{}, undecided: map[kind]int{}}
			packages[s.Package] = t
		}
		t.all[s.Kind]++
		if !decided[s.id()] {
			t.undecided[s.Kind]++
			fmt.Fprintln(&text, s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(packages)) {
		fmt.Fprintf(&text, "%s: undecided: %s\n", name, packages[name])
	}
	_, err = text.WriteTo(w)
	return err
}

func (t tally) String() string {
	var counts []string
	for _, k := range kinds {
		if t.all[k] > 0 {
			counts = append(counts, fmt.Sprintf("%s %d of %d", k, t.undecided[k], t.all[k]))
		}
	}
	return strings.Join(counts, ", ")
}

func readSites(out string) ([]site, error) {
	text, err := os.ReadFile(filepath.Join(out, sitesFile))
	if err != nil {
		return nil, err
	}
	var sites []site
	err = json.Unmarshal(text, &sites)
	return sites, err
}

// readDecided returns the IDs in the log of an instrumented program.
func readDecided(log string) (map[string]bool, error) {
	text, err := os.ReadFile(log)
	if err != nil {
		return nil, err
	}
	decided := map[string]bool{}
	for id := range strings.FieldsSeq(string(text)) {
		decided[id] = true
	}
	return decided, nil
}
