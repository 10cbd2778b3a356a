// Package gates checks that CI or the release check runs each Go test.
//
// CI runs every test without a build constraint. The release check runs those with the build tag
// release, compat or deploy.
package gates

import (
	"fmt"
	"io/fs"
	"regexp"
)

// Gate is a set of checks that must pass before a step.
type Gate int

const (
	None    Gate = iota
	CI           // before a commit lands
	Release      // before a release
)

// releaseConstraint matches the build constraints by which the Makefile selects the tests of the release check.
var releaseConstraint = regexp.MustCompile(`(?m)^//go:build (release|compat|deploy)\b`)

// Gates holds the tests of a repository.
type Gates struct {
	root  fs.FS
	Tests []Test
}

// Load reads the repository at root.
func Load(root fs.FS) (*Gates, error) {
	tests, err := findTests(root)
	if err != nil {
		return nil, fmt.Errorf("cannot list the tests: %w", err)
	}
	return &Gates{root: root, Tests: tests}, nil
}

// Gate returns the gate that runs the test.
func (t Test) Gate() Gate {
	constraint := releaseConstraint.FindSubmatch(t.header)
	switch {
	case (t.Module == mainModule || t.Module == distModule) && t.builds(""):
		return CI
	case t.Module == mainModule && constraint != nil && t.builds(string(constraint[1])):
		return Release
	}
	return None
}

// Check reports the tests that no gate runs, and a PromisesFile that names the wrong gate.
func (g *Gates) Check() (faults []string, err error) {
	for _, t := range g.Tests {
		if t.Gate() == None {
			faults = append(faults,
				fmt.Sprintf("%s: neither CI nor the release check runs %s: put it in the main module, with no build constraint or with release, compat or deploy", t.File, t.Name))
		}
	}
	page, err := fs.ReadFile(g.root, PromisesFile)
	if err != nil {
		return nil, err
	}
	if g.MarkPromises(string(page)) != string(page) {
		faults = append(faults, PromisesFile+" marks a test wrongly: run `go run ./tools/gates promises`")
	}
	return append(faults, g.checkCitations(string(page))...), nil
}
