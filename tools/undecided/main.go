// Command undecided lists the operands of && and || that decide nothing in any test. An operand of &&
// that is never false, or one of || that is never true, is either untested or unnecessary.
// tools/undecided.sh runs it before and after the tests:
//
//	undecided instrument OUT DIRECTORY...   writes OUT/overlay.json for go test -overlay
//	undecided report OUT                    prints what those tests have left undecided
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// The files in OUT.
const (
	overlayFile  = "overlay.json"
	operandsFile = "operands.json" // every operand, by its number
	decidedFile  = "decided"       // the tests append the number of each operand that decides
)

func main() {
	err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "undecided:", err)
		os.Exit(2)
	}
}

func run(args []string) error {
	const usage = "usage: undecided instrument OUT DIRECTORY... | undecided report OUT"
	if len(args) < 2 {
		return fmt.Errorf("too few arguments; %s", usage)
	}
	out, err := filepath.Abs(args[1])
	if err != nil {
		return err
	}
	switch args[0] {
	case "instrument":
		return instrument(out, args[2:])
	case "report":
		return report(os.Stdout, out)
	}
	return fmt.Errorf("unknown subcommand %q; %s", args[0], usage)
}
