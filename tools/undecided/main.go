// Command undecided finds the decisions of some packages that their tests do not check.
//
// A site is a place at which a fault can be planted, such as an operand that can be deleted. The fault changes
// nothing until the site decides, which an operand of && does when it is false. One build contains the faults of
// all sites, and the environment of a test binary enables one of them. tools/undecided.sh runs these steps:
//
//	undecided instrument OUT DIRECTORY[:FILES]...   writes OUT/overlay.json for go test -overlay
//	undecided report OUT                            lists the sites that have not decided
//	undecided plant OUT SEED COUNT DIRECTORY...     plants random faults, and runs the short tests of the directories
//
// FILES is a regular expression for the names of the files to instrument.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
)

// The files in OUT.
const (
	overlayFile = "overlay.json"
	sitesFile   = "sites.json"
	decidedFile = "decided" // report expects the tests to have logged to this file
)

// The environment of an instrumented program.
const (
	logVariable   = "UNDECIDED_LOG"   // the file that receives the ID of each site that decides
	faultVariable = "UNDECIDED_FAULT" // the ID of the site whose fault is enabled
)

var errUsage = errors.New("usage: undecided instrument OUT DIRECTORY[:FILES]... | report OUT | plant OUT SEED COUNT DIRECTORY")

func main() {
	err := run(os.Stdout, os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "undecided:", err)
		os.Exit(2)
	}
}

func run(w io.Writer, args []string) error {
	if len(args) < 2 {
		return errUsage
	}
	out, err := filepath.Abs(args[1])
	if err != nil {
		return err
	}
	switch {
	case args[0] == "instrument":
		return instrument(out, args[2:])
	case args[0] == "report":
		return report(w, out)
	case args[0] == "plant" && len(args) > 4:
		seed, seedErr := strconv.ParseUint(args[2], 10, 64)
		count, countErr := strconv.ParseUint(args[3], 10, 31)
		if seedErr != nil || countErr != nil {
			return errors.Join(seedErr, countErr, errUsage)
		}
		return plant(w, out, seed, int(count), args[4:])
	}
	return errUsage
}
