// Package gates decides whether CI or the release check runs each Go test.
//
// CI runs every test without a build tag, unless ListFile names it. The release check runs
// everything in ListFile. A test with a build tag that the list lacks is in neither gate, which
// Check reports.
package gates

import (
	"fmt"
	"io/fs"
	"regexp"
	"slices"
)

// Gate is a set of checks that must pass before a step.
type Gate int

const (
	None    Gate = iota
	CI           // before a commit lands
	Release      // before a release
)

// Gates holds the tests of a repository and its list.
type Gates struct {
	root    fs.FS
	Tests   []Test
	Entries []Entry
}

// Load reads the repository at root.
func Load(root fs.FS) (*Gates, error) {
	list, err := fs.ReadFile(root, ListFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the list of the release check: %w", err)
	}
	g := &Gates{root: root}
	if g.Entries, err = parseList(string(list)); err != nil {
		return nil, err
	}
	if g.Tests, err = findTests(root); err != nil {
		return nil, fmt.Errorf("cannot list the tests: %w", err)
	}
	return g, nil
}

// EntryOf returns the first entry that takes the test out of CI.
func (g *Gates) EntryOf(t Test) (e Entry, listed bool) {
	i := slices.IndexFunc(g.Entries, func(e Entry) bool { return e.covers(t) })
	if i < 0 {
		return Entry{}, false
	}
	return g.Entries[i], true
}

// Of returns the gate that runs the test.
func (g *Gates) Of(t Test) Gate {
	if _, listed := g.EntryOf(t); listed {
		return Release
	}
	if t.Module == distModule || t.Module == mainModule && t.builds("") {
		return CI
	}
	return None
}

// Check reports the tests that no gate runs, the entries that have no effect, and a PromisesFile
// that names the wrong gate.
func (g *Gates) Check() (faults []string, err error) {
	makefile, err := fs.ReadFile(g.root, "Makefile")
	if err != nil {
		return nil, err
	}
	used := map[Entry]bool{}
	for _, t := range g.Tests {
		if e, listed := g.EntryOf(t); listed {
			used[e] = true
		} else if g.Of(t) == None {
			faults = append(faults, fmt.Sprintf("%s: no gate runs %s: move it to the main module without a build constraint, or add its tag to %s", t.File, t.Name, ListFile))
		}
	}
	for _, e := range g.Entries {
		if e.selectsTests() && !used[e] {
			faults = append(faults, fmt.Sprintf("%s:%d: %q matches no test, or only those of an earlier entry: remove or correct it", ListFile, e.Line, e.text))
		}
		if e.Target != "" && !regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(e.Target)+`:`).Match(makefile) {
			faults = append(faults, fmt.Sprintf("%s:%d: the Makefile has no target %s", ListFile, e.Line, e.Target))
		}
	}
	page, err := fs.ReadFile(g.root, PromisesFile)
	if err != nil {
		return nil, err
	}
	if g.MarkPromises(string(page)) != string(page) {
		faults = append(faults, PromisesFile+" names the wrong gate for a test: run `go run ./tools/gates promises`")
	}
	return append(faults, g.checkCitations(string(page))...), nil
}
