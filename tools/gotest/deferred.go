package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// deferSkipped writes the go test arguments that run the skipped tests to a file, and names those tests.
// They then no longer count as skipped.
func (r *report) deferSkipped(file string) error {
	byPackage, all := map[string][]string{}, []string{}
	for _, k := range r.skippedTests {
		if test, _, _ := strings.Cut(k.test, "/"); !slices.Contains(byPackage[k.pkg], test) {
			byPackage[k.pkg], all = append(byPackage[k.pkg], test), append(all, test)
		}
	}
	packages := slices.Sorted(maps.Keys(byPackage))
	for _, pkg := range packages {
		fmt.Fprintf(r.out, "left to make test-all: %s %s\n", pkg, strings.Join(byPackage[pkg], " "))
	}
	r.skipped, r.skips = 0, nil
	return os.WriteFile(file, fmt.Appendf(nil, "-run ^(%s)$ %s\n", strings.Join(all, "|"), strings.Join(packages, " ")), 0o644)
}
