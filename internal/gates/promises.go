package gates

import (
	"fmt"
	"regexp"
)

// A citation is a test's name in backquotes on that page. Its mark is the suffix " (release)", which says
// that the test runs only in the release check, and not in CI.

// PromisesFile is the page that lists the tests of documented behavior.
const PromisesFile = "docs/dev/PROMISES.md"

// citedTest matches a test's name, optionally after its package, and its mark.
var citedTest = regexp.MustCompile("(`(?:([\\w/]+) )?((?:Test|Fuzz)\\w+)`)(?: \\(release\\))?")

// resolve returns a citation without its mark, and the tests that it can mean.
func (g *Gates) resolve(citation string) (unmarked string, tests []Test) {
	m := citedTest.FindStringSubmatch(citation)
	for _, t := range g.Tests {
		if pkg, name := m[2], m[3]; t.Name == name && (pkg == "" || t.Package == pkg) {
			tests = append(tests, t)
		}
	}
	return m[1], tests
}

// MarkPromises returns the page with a mark after each test that the release check runs.
func (g *Gates) MarkPromises(page string) string {
	return citedTest.ReplaceAllStringFunc(page, func(citation string) string {
		unmarked, tests := g.resolve(citation)
		if len(tests) == 1 && tests[0].Gate() == Release {
			return unmarked + " (release)"
		}
		return unmarked
	})
}

// checkCitations reports the citations that do not identify one test.
func (g *Gates) checkCitations(page string) (faults []string) {
	for _, citation := range citedTest.FindAllString(page, -1) {
		switch unmarked, tests := g.resolve(citation); {
		case len(tests) == 0:
			faults = append(faults, fmt.Sprintf("%s: there is no test %s", PromisesFile, unmarked))
		case len(tests) > 1:
			faults = append(faults,
				fmt.Sprintf("%s: several packages have %s: name one, as in `%s %s`", PromisesFile, unmarked, tests[0].Package, tests[0].Name))
		}
	}
	return faults
}
