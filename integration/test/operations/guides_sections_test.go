//go:build release

package operations

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	heading  = regexp.MustCompile(`(?m)^##+ `)
	code     = regexp.MustCompile("(?m)^```\\w*\n((?s:.*?))^```|^ {4,}(.+)$|`([^`\n]+)`")
	prompt   = regexp.MustCompile(`^(\w+)\$ (.*)`)
	property = regexp.MustCompile(`^[a-z.]+=`)
)

// section holds the code under one heading of a guide.
type section struct {
	*site
	title  string
	lines  []string // of code blocks
	inline []string
	fenced []string // whole fenced blocks
}

func (s *site) section(guide, title string) section {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(testtool.Root(s.t), "docs", "guide", guide+".md"))
	s.check(err)
	_, body, found := strings.Cut(string(text), "# "+title+"\n")
	if !found {
		s.t.Fatalf("the %s guide has no section %q", guide, title)
	}
	out := section{site: s, title: title}
	for _, m := range code.FindAllStringSubmatch(heading.Split(body, 2)[0], -1) {
		switch fenced, indented, inline := m[1], m[2], m[3]; {
		case fenced != "":
			out.fenced, out.lines = append(out.fenced, fenced), append(out.lines, strings.Split(strings.TrimSpace(fenced), "\n")...)
		case indented != "":
			out.lines = append(out.lines, indented)
		default:
			out.inline = append(out.inline, inline)
		}
	}
	return out
}

// find returns the first code that contains the text, without its prompt and comment.
func (s section) find(text string) string {
	s.t.Helper()
	for _, line := range slices.Concat(s.lines, s.inline) {
		if strings.Contains(line, text) {
			command, _, _ := strings.Cut(prompt.ReplaceAllString(line, "$2"), " #")
			return command
		}
	}
	s.t.Fatalf("section %q has no code with %q", s.title, text)
	return ""
}

func (s section) properties() []string {
	return slices.DeleteFunc(slices.Clone(s.lines), func(line string) bool { return !property.MatchString(line) })
}

// runAll runs each barnabas command in the section's code blocks, on the host in its prompt or else on h.
func (s section) runAll(h *host) (output string) {
	s.t.Helper()
	for _, line := range s.lines {
		if m := prompt.FindStringSubmatch(line); m != nil {
			output += s.hosts[m[1]].run(m[2])
		} else if strings.HasPrefix(line, "barnabas ") {
			output += h.run(line)
		}
	}
	if output == "" {
		s.t.Fatalf("section %q has no commands", s.title)
	}
	return output
}
