package lint

import (
	"fmt"
	"regexp"
)

// This file checks that CI or the release check runs each Go test.
//
// CI runs every test without a build constraint. The release check runs those with the build tag
// release, compat or deploy.

// Gate is a set of checks that must pass before a step.
type Gate int

const (
	NoGate      Gate = iota
	CIGate           // before a commit lands
	ReleaseGate      // before a release
)

// releaseConstraint matches the build constraints by which the Makefile selects the tests of the release check.
var releaseConstraint = regexp.MustCompile(`(?m)^//go:build (release|compat|deploy)\b`)

// Gate returns the gate that runs the test.
func (t Test) Gate() Gate {
	constraint := releaseConstraint.FindSubmatch(t.header)
	switch {
	case (t.Module == mainModule || t.Module == distModule) && t.builds(""):
		return CIGate
	case t.Module == mainModule && constraint != nil && t.builds(string(constraint[1])):
		return ReleaseGate
	}
	return NoGate
}

// Ungated reports the tests that no gate runs.
func Ungated(tests []Test) (faults []string) {
	for _, t := range tests {
		if t.Gate() == NoGate {
			faults = append(faults,
				fmt.Sprintf("%s: neither CI nor the release check runs %s: put it in the main module, with no build constraint or with release, compat or deploy", t.File, t.Name))
		}
	}
	return faults
}
