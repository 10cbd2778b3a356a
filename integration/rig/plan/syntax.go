package plan

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

var syntaxError = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

// maxSearchedLines bounds locateSyntaxError, which parses the text once for each line.
const maxSearchedLines = 1000

// locateSyntaxError corrects the line of an error. The library names a line at or before the start of the
// enclosing collection. The mistake is in the first line up to which the text fails in the same way.
func locateSyntaxError(text string, reported error) error {
	parts := syntaxError.FindStringSubmatch(reported.Error())
	if parts == nil {
		return reported
	}
	named, _ := strconv.Atoi(parts[1]) // 0 without a line
	problem := parts[2]
	lines := strings.SplitAfter(text, "\n")
	for n := max(named, 1); n <= min(len(lines), named+maxSearchedLines); n++ {
		err := yaml.Unmarshal([]byte(strings.Join(lines[:n], "")), new(yaml.Node))
		if err == nil || err.Error() != reported.Error() {
			continue
		}
		if strings.Contains(lines[n-1], "${") || strings.Contains(lines[n-1], "command:") {
			problem += "; put a value that contains braces, brackets, commas or colons in single quotes"
		}
		return fmt.Errorf("line %d: %s", n, problem)
	}
	return reported
}
