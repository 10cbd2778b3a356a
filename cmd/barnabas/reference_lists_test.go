package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The guide's lists of commands are single lines: an introduction up to a colon, the list, and a marker.
func TestGeneratedReferenceCommandLists(t *testing.T) {
	const page = "docs/guide/commands.md"
	lists := map[string][]string{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		name := strings.TrimPrefix(c.CommandPath(), "barnabas ")
		if flag, asks := c.Annotations["confirms"]; asks { // see cli/prompt
			lists["confirms"] = append(lists["confirms"], "`"+strings.TrimSpace(name+" "+flag)+"`")
		}
		if c.Flags().Lookup("admin") != nil {
			lists["admin"] = append(lists["admin"], "`"+name+"`")
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				walk(sub)
			}
		}
	}
	walk(commands())
	data, err := os.ReadFile(filepath.Join(testtool.Root(t), page))
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	for _, list := range []string{"confirms", "admin"} {
		marker := "<!-- make generate: " + list + " -->"
		line := regexp.MustCompile(`(?m): [^:\n]*` + marker + `$`)
		if !line.MatchString(text) || len(lists[list]) == 0 {
			t.Fatalf("%s needs a line that ends in %s, for %d commands", page, marker, len(lists[list]))
		}
		text = line.ReplaceAllLiteralString(text, ": "+strings.Join(lists[list], ", ")+". "+marker)
	}
	testtool.Generated(t, page, text)
}
