package gates

import "regexp"

// PromisesFile is the page that lists the tests of documented behavior.
const PromisesFile = "docs/PROMISES.md"

var citedTest = regexp.MustCompile("`((?:Test|Fuzz)\\w+)`(?: \\((?:CI and )?release\\))?")

// MarkPromises returns the page with a mark after each test that the release check runs. A name
// that several packages use can be in both gates.
func (g *Gates) MarkPromises(page string) string {
	type placement struct {
		name string
		gate Gate
	}
	runs := map[placement]bool{}
	for _, t := range g.Tests {
		runs[placement{t.Name, g.Of(t)}] = true
	}
	return citedTest.ReplaceAllStringFunc(page, func(citation string) string {
		name := citedTest.FindStringSubmatch(citation)[1]
		switch {
		case !runs[placement{name, Release}]:
			return "`" + name + "`"
		case runs[placement{name, CI}]:
			return "`" + name + "` (CI and release)"
		}
		return "`" + name + "` (release)"
	})
}
