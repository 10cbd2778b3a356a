package main

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/gates"
)

// part is the unit that the release check records and resumes.
type part struct {
	name    string // TARGET:PIECE for a piece of a make target
	command []string
	// packages are the directories whose tests the command runs. If they are unknown, it is nil and
	// every file is an input.
	packages []string
}

// selectedBy reports whether name is that of the part, or of the target that it is a piece of.
func (p part) selectedBy(name string) bool {
	return p.name == name || strings.HasPrefix(p.name, name+":")
}

// partsOf returns the parts in the order of the list.
func partsOf(g *gates.Gates) (parts []part) {
	for _, e := range g.Entries {
		for _, p := range partsOfEntry(g, e) {
			if !slices.ContainsFunc(parts, func(other part) bool { return other.name == p.name }) {
				parts = append(parts, p)
			}
		}
	}
	return parts
}

func partsOfEntry(g *gates.Gates, e gates.Entry) []part {
	switch e.Target {
	case "":
		return []part{{e.Package, []string{"make", "test-listed", "PACKAGE=" + e.Package}, []string{e.Package}}}
	case "compat":
		return compatParts(g)
	case "race-all":
		return raceParts(g)
	case "cross-compile":
		return []part{{e.Target, []string{"make", e.Target}, []string{}}} // runs no tests
	}
	return []part{{e.Target, []string{"make", e.Target}, packagesOf(testsOfTarget(g, e.Target))}}
}

// compatParts divides `make compat` into its long upgrade test and one part for each test file.
func compatParts(g *gates.Gates) []part {
	parts := []part{{"compat:upgrade", []string{"make", "compat-upgrade"}, []string{"integration/operations"}}}
	file := func(t gates.Test) string { return strings.TrimSuffix(t.File, "_test.go") }
	for _, tests := range groupBy(testsOfTarget(g, "compat"), file) {
		var names []string
		for _, t := range tests {
			names = append(names, t.Name)
		}
		command := []string{"make", "compat-part", "PACKAGE=" + tests[0].Package, "TESTS=" + strings.Join(names, "|")}
		parts = append(parts, part{"compat:" + file(tests[0]), command, packagesOf(tests)})
	}
	return parts
}

// raceParts divides `make race-all` by top-level directory. As a whole it reads every document.
func raceParts(g *gates.Gates) (parts []part) {
	top := func(t gates.Test) string { return strings.Split(t.Package, "/")[0] }
	unit := slices.DeleteFunc(slices.Clone(g.Tests), func(t gates.Test) bool { return t.Separate() || top(t) == "integration" })
	for _, tests := range groupBy(unit, top) {
		dir := top(tests[0])
		parts = append(parts, part{"race-all:" + dir, []string{"make", "race-all", "UNIT=./" + dir + "/..."}, packagesOf(tests)})
	}
	return parts
}

func testsOfTarget(g *gates.Gates, target string) (tests []gates.Test) {
	for _, t := range g.Tests {
		if e, _ := g.EntryOf(t); e.Target == target {
			tests = append(tests, t)
		}
	}
	return tests
}

func packagesOf(tests []gates.Test) (packages []string) {
	for _, t := range tests {
		if !slices.Contains(packages, t.Package) {
			packages = append(packages, t.Package)
		}
	}
	return packages
}

// groupBy returns the groups of tests with equal keys, in order of first appearance.
func groupBy(tests []gates.Test, key func(gates.Test) string) (groups [][]gates.Test) {
	for _, t := range tests {
		i := slices.IndexFunc(groups, func(group []gates.Test) bool { return key(group[0]) == key(t) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], t)
	}
	return groups
}
