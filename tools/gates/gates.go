// Package gates checks that CI or the release check runs each Go test.
//
// CI runs every test without a build constraint. The release check runs those with the build tag
// release, compat or deploy.
package gates

import (
	"fmt"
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

// Check reports the tests that no gate runs.
func Check(tests []Test) (faults []string) {
	for _, t := range tests {
		if t.Gate() == None {
			faults = append(faults,
				fmt.Sprintf("%s: neither CI nor the release check runs %s: put it in the main module, with no build constraint or with release, compat or deploy", t.File, t.Name))
		}
	}
	return faults
}
