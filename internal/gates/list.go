package gates

import (
	"fmt"
	"regexp"
	"strings"
)

// ListFile lists what CI leaves to the release check. Its header describes the format.
const ListFile = ".ci/release-only.txt"

// Entry is an indented line of ListFile.
type Entry struct {
	Line    int
	Package string // directory, relative to the root
	Test    string // empty for all tests of Package that need no build tag
	Tag     string // the build tag whose tests Target runs
	Target  string // the make target that runs the entry; empty if go test does
	text    string
}

var (
	testsEntry  = regexp.MustCompile(`^([\w/.-]+)(?: ((?:Test|Fuzz|Example)\w*))?(?:: make ([\w-]+))?$`)
	targetEntry = regexp.MustCompile(`^(?:tag (\w+): )?make ([\w-]+)$`)
)

func parseList(list string) (entries []Entry, err error) {
	hasReason := false
	for i, line := range strings.Split(list, "\n") {
		e := Entry{Line: i + 1, text: strings.Join(strings.Fields(line), " ")}
		switch {
		case strings.HasPrefix(e.text, "#"):
			continue
		case e.text == "":
			hasReason = false
			continue
		case line[0] != '\t' && line[0] != ' ':
			if testsEntry.MatchString(e.text) || targetEntry.MatchString(e.text) {
				return nil, fmt.Errorf("%s:%d: %q looks like an entry: indent it", ListFile, e.Line, e.text)
			}
			hasReason = true
			continue
		case !hasReason:
			return nil, fmt.Errorf("%s:%d: %q has no reason: begin its paragraph with one, without indentation", ListFile, e.Line, e.text)
		}
		if m := targetEntry.FindStringSubmatch(e.text); m != nil {
			e.Tag, e.Target = m[1], m[2]
		} else if m := testsEntry.FindStringSubmatch(e.text); m != nil {
			e.Package, e.Test, e.Target = m[1], m[2], m[3]
		} else {
			return nil, fmt.Errorf("%s:%d: %q has none of the forms that the top of the file describes", ListFile, e.Line, e.text)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func (e Entry) selectsTests() bool { return e.Package != "" || e.Tag != "" }

func (e Entry) covers(t Test) bool {
	if t.Module != mainModule {
		return false
	}
	if e.Tag != "" {
		return t.NeedsTag(e.Tag)
	}
	return t.builds("") && e.Package == t.Package && (e.Test == "" || e.Test == t.Name)
}
