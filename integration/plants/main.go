// Command plants compiles deliberate bugs into the code, to show which tests find them. `make chaos PLANT=name` runs it, as do `make simulate` and `make unit`.
//
// A bug is a comment on its own line in the source, so it moves with the code and quotes none of it:
//
//	//plant:NAME STATEMENTS     run these statements here
//	//plant:NAME skip           skip the next statement
//	//plant:NAME skip if EXPR   skip it when EXPR is true
//	//plant:NAME condition EXPR replace the condition of the next if or case
//
// The command writes modified copies into bin/planted and prints the file for `go build -overlay`. One build contains all bugs, and the environment
// variable PLANT enables one.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

func main() {
	if len(os.Args) != 2 || !slices.ContainsFunc(plants, func(p plant) bool { return p.name == os.Args[1] }) {
		fmt.Fprintln(os.Stderr, "plants: name one of these")
		for _, p := range plants {
			fmt.Fprintf(os.Stderr, "  %-20s %s\n", p.name, p.what)
		}
		os.Exit(2)
	}
	var file string
	root, err := os.Getwd()
	if err == nil {
		file, err = overlay(root, filepath.Join(root, "bin", "planted"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "plants:", err)
		os.Exit(1)
	}
	fmt.Println(file)
}
