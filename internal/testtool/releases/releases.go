// Package releases reads the table of barnabas's releases. Data that any of them has written must still open.
package releases

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// Release is a row of the table.
type Release struct {
	Version string
	Level   uint32 // the highest feature level that it supports
	Commit  string
}

//go:embed releases.txt
var table string

// All returns the releases, oldest first.
func All() []Release {
	var all []Release
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var r Release
		if _, err := fmt.Sscan(line, &r.Version, &r.Level, &r.Commit); err != nil {
			panic(fmt.Sprintf("releases.txt: %q is not a version, a feature level and a commit: %v", line, err))
		}
		all = append(all, r)
	}
	return all
}

// Last returns the newest release.
func Last() Release {
	all := All()
	return all[len(all)-1]
}

// Named returns the release with a version, and panics if there is none.
func Named(version string) Release {
	all := All()
	i := slices.IndexFunc(all, func(r Release) bool { return r.Version == version })
	if i < 0 {
		panic("releases.txt has no version " + version)
	}
	return all[i]
}
