package lint

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	// pageRef matches a Markdown file name, optionally followed by an anchor or a quoted heading.
	pageRef = regexp.MustCompile(`([\w./-]*\w\.md)\b(?:#([\w-]+)|,? "([^"]+)")?`)
	// pathRef matches a path or glob in backquotes, such as `folder/*.go`.
	pathRef = regexp.MustCompile("`([a-z]+(?:/[\\w.*-]+)+)`")
	// nonCitation matches text to ignore: URLs and link labels.
	nonCitation = regexp.MustCompile(`\w+://\S+|\[[^\]]*\]\(`)
	punctuation = regexp.MustCompile(`[^\w\- ]`)
	// testRef matches a test name in backquotes, optionally after its package.
	testRef = regexp.MustCompile("`(?:[\\w/]+ )?(Test\\w+)`")
)

// checkedExtensions selects the files whose references are checked.
var checkedExtensions = []string{".go", ".md", ".proto", ".txt", ".sh", ".java", ".py", ".js", ".yml"}

// Citations reports dangling references: to Markdown pages and headings from any file, and to this
// repository's paths and tests from Markdown pages.
func Citations(root fs.FS) ([]Fault, error) {
	var faults, cited []Fault // cited collects cited tests, with the name in What
	tests := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules" || name == "tools/lint"):
			return fs.SkipDir // this package's tests contain deliberately broken references
		case d.IsDir() || !slices.Contains(checkedExtensions, path.Ext(name)):
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		for i, line := range strings.Split(string(text), "\n") {
			if rest, is := strings.CutPrefix(line, "func Test"); is {
				test, _, _ := strings.Cut(rest, "(")
				tests["Test"+test] = true
			}
			if !strings.Contains(line, ".md") && path.Ext(name) != ".md" {
				continue // skips the slow regular expressions for most lines
			}
			for _, what := range missing(root, name, nonCitation.ReplaceAllString(line, " ")) {
				faults = append(faults, Fault{Where: fmt.Sprintf("%s:%d", name, i+1), What: what})
			}
			if path.Ext(name) == ".md" {
				for _, m := range testRef.FindAllStringSubmatch(line, -1) {
					cited = append(cited, Fault{Where: fmt.Sprintf("%s:%d", name, i+1), What: m[1]})
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("cannot check references: %w", err)
	}
	for _, p := range cited {
		if !tests[p.What] {
			faults = append(faults, Fault{Where: p.Where, What: p.What + " is not an existing test: update the reference"})
		}
	}
	return sorted(faults), nil
}

// missing describes the dangling references in one line of a file.
func missing(root fs.FS, name, line string) (faults []string) {
	base := path.Dir(name)
	if strings.HasSuffix(name, "reference_test.go") { // it may generate a page, whose links are relative to that page
		base = "docs/reference"
	}
	for _, m := range pageRef.FindAllStringSubmatch(line, -1) {
		text, err := fs.ReadFile(root, path.Join(base, m[1])) // first relative to the citing file
		if err != nil {
			text, err = fs.ReadFile(root, path.Clean(m[1]))
		}
		if heading := anchor(m[2] + m[3]); err != nil {
			faults = append(faults, m[1]+" does not exist: update or remove the reference")
		} else if heading != "" && !slices.ContainsFunc(strings.Split(string(text), "\n"), func(l string) bool {
			return strings.HasPrefix(l, "#") && anchor(strings.TrimLeft(l, "# ")) == heading
		}) {
			faults = append(faults, fmt.Sprintf("%s has no heading %q", m[1], m[2]+m[3]))
		}
	}
	if path.Ext(name) != ".md" {
		return faults
	}
	for _, m := range pathRef.FindAllStringSubmatch(line, -1) {
		folder, _, _ := strings.Cut(m[1], "/")
		if _, err := fs.Stat(root, folder); err != nil {
			continue // not a path in this repository
		}
		if found, err := fs.Glob(root, m[1]); err != nil || len(found) == 0 {
			faults = append(faults, m[1]+" does not exist: update the path")
		}
	}
	return faults
}

// anchor converts a heading to its link anchor.
func anchor(heading string) string {
	return strings.ReplaceAll(strings.ToLower(punctuation.ReplaceAllString(heading, "")), " ", "-")
}
