package lint

import (
	"fmt"
	"regexp"
)

// This file checks that CI or the release check runs each Go test.
//
// CI runs every test without a build constraint. The release check runs those with the build tag
// release, compat or deploy.

// Suite is a set of tests that must pass before a step.
type Suite int

const (
	NoSuite      Suite = iota
	CISuite            // before a commit lands
	ReleaseSuite       // before a release
)

// releaseConstraint matches the build constraints by which the Makefile selects the tests of the release check.
var releaseConstraint = regexp.MustCompile(`(?m)^//go:build (release|compat|deploy)\b`)

// Suite returns the suite that runs the test.
func (t Test) Suite() Suite {
	constraint := releaseConstraint.FindSubmatch(t.header)
	switch {
	case (t.Module == mainModule || t.Module == distModule) && t.builds(""):
		return CISuite
	case t.Module == mainModule && constraint != nil && t.builds(string(constraint[1])):
		return ReleaseSuite
	}
	return NoSuite
}

// NeverRun reports the tests that no suite runs.
func NeverRun(tests []Test) (faults []string) {
	for _, t := range tests {
		if t.Suite() == NoSuite {
			faults = append(faults,
				fmt.Sprintf("%s: neither CI nor the release check runs %s: put it in the main module, with no build constraint or with release, compat or deploy", t.File, t.Name))
		}
	}
	return faults
}
