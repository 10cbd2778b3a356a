package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
)

// manualDir holds the manual in the layout of the repository, so that its relative links work.
const manualDir = "/usr/share/doc/barnabas"

// relativeLink captures the path of a Markdown link that has no URL scheme.
var relativeLink = regexp.MustCompile(`\]\(([^):#\s]+)[)#]`)

// manualFiles returns the README, the changelog, the pages under docs, and every file that their
// links lead to, in lexical order.
func manualFiles(root fs.FS) ([]string, error) {
	var names []string
	for _, pattern := range []string{"README.md", "CHANGELOG.md", "docs/*.md", "docs/*/*.md", "docs/dev/design/*.md"} {
		pages, err := fs.Glob(root, pattern)
		if err != nil {
			return nil, err
		}
		names = append(names, pages...)
	}
	for i := 0; i < len(names); i++ { // names grows
		if path.Ext(names[i]) != ".md" {
			continue
		}
		text, err := fs.ReadFile(root, names[i])
		if err != nil {
			return nil, err
		}
		for _, link := range relativeLink.FindAllSubmatch(text, -1) {
			target := path.Join(path.Dir(names[i]), string(link[1]))
			// Code samples can look like links, so a missing target is not an error.
			if info, err := fs.Stat(root, target); err == nil && !info.IsDir() && !slices.Contains(names, target) {
				names = append(names, target)
			}
		}
	}
	slices.Sort(names)
	return names, nil
}

// directoriesOf returns the directories that contain the relative paths, up to and including ".".
func directoriesOf(names []string) (dirs []string) {
	for _, name := range names {
		for dir := path.Dir(name); !slices.Contains(dirs, dir); dir = path.Dir(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
