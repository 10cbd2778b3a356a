// Command plants puts faults into the code, to see which tests find them. `make chaos PLANT=name` runs it, and so do `make simulate` and `make unit`.
//
// No source is changed: it writes copies into bin/planted, and prints the file that tells `go build -overlay` of them. One build has all faults, and
// PLANT in its environment says which one strikes.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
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
		file, err = overlay(root, filepath.Join(root, "bin", "planted"), plants)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "plants:", err)
		os.Exit(1)
	}
	fmt.Println(file)
}

var clause = regexp.MustCompile(`(?m)^package \w+$`)

// overlay writes the sources with some of the faults into dir. Each package that has one gets a variable that says which strikes.
func overlay(root, dir string, some []plant) (file string, err error) {
	sources := map[string]string{}
	for _, p := range some {
		for _, e := range p.edits {
			source, ok := sources[e.file]
			if !ok {
				b, err := os.ReadFile(filepath.Join(root, e.file))
				if err != nil {
					return "", err
				}
				source = string(b)
				sources[path.Dir(e.file)+"/planted.go"] = clause.FindString(source) + "\n\nimport \"os\"\n\nvar plantThatStrikes = os.Getenv(\"PLANT\")\n"
			}
			if n := strings.Count(source, e.old); n != 1 {
				return "", fmt.Errorf("%q is %d times in %s: say in integration/plants where %s is to be now", e.old, n, e.file, p.name)
			}
			sources[e.file] = strings.Replace(source, e.old, strings.ReplaceAll(e.new, "PLANTED", `(plantThatStrikes == "`+p.name+`")`), 1)
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, source := range sources {
		to := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+".planted") // else dir would be a package
		if err := os.WriteFile(to, []byte(source), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(root, name)] = to
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file = filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, b, 0o644)
}
