package main

// Every file is an input of every part, because tests build the broker and share scripts and test
// data. There are two exceptions: documents, and the test files of other packages. Such a file is an
// input only if a string in the part's packages, or in a package that they import, names it.

import (
	"crypto/sha256"
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

const modulePrefix = "github.com/barnabas-mq/barnabas/"

var (
	// document matches the manual. Markdown files elsewhere may be embedded or be test data.
	document = regexp.MustCompile(`^docs/.*\.(md|png|json|yml)$|^(bench/|integration/)?[^/]*\.(md|svg)$`)
	// pathLike finds paths and glob patterns inside a longer string, such as a shell script.
	pathLike = regexp.MustCompile(`[$%]?[\w.*/-]+`)
	// unknownBase matches the start of a path that stands for another directory: a shell variable, a
	// format verb, or dots.
	unknownBase = regexp.MustCompile(`^([$%]\w+/)?(\.*/)*`)
	// fileName matches a path or pattern that can name a document or a test file.
	fileName = regexp.MustCompile(`[\w*]\.(md|png|svg|json|yml|go)$`)
	// docsDirectory matches docs and its subdirectories, to which code may append any name.
	docsDirectory = regexp.MustCompile(`(^|/)docs(/[\w*-]*)*$`)
	// ancestor matches a relative path from which a test may walk the whole repository.
	ancestor = regexp.MustCompile(`^\.\.(/\.\.)+/?$`)
	// unnamedInputs holds the patterns of files that a package uses without naming them.
	unnamedInputs = map[string][]string{
		"integration/plants": {"*_test.go"}, // runs the unit tests of other packages
	}
)

// snapshot is one state of the working tree, with its uncommitted changes.
type snapshot struct {
	tree    string              // Git's hash of all files
	files   []file              // sorted by name
	sources map[string][]source // by directory
}

type file struct {
	name    string // relative to the root
	version string // the mode and the hash of the content
}

// source holds what the strings of a Go file refer to, whatever its build tags.
type source struct {
	isTest   bool
	imports  []string // directories of this module
	patterns []string // of files that it may read; see matches
}

// takeSnapshot reads the working tree, and leaves Git's index alone.
func takeSnapshot(root string) (*snapshot, error) {
	dir, err := os.MkdirTemp("", "release-check")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	output := map[string]string{}
	for _, args := range [][]string{{"read-tree", "HEAD"}, {"add", "--all"}, {"write-tree"}, {"ls-files", "--stage", "-z"}} {
		cmd := exec.Command("git", args...)
		cmd.Dir, cmd.Env, cmd.Stderr = root, append(os.Environ(), "GIT_INDEX_FILE="+filepath.Join(dir, "index")), os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("git %s: %w: run the release check in a Git clone", args[0], err)
		}
		output[args[0]] = string(out)
	}
	s := &snapshot{tree: strings.TrimSpace(output["write-tree"]), sources: map[string][]source{}}
	for line := range strings.FieldsFuncSeq(output["ls-files"], func(r rune) bool { return r == 0 }) {
		version, name, _ := strings.Cut(line, "\t")
		s.files = append(s.files, file{name, version})
		if path.Ext(name) == ".go" {
			text, err := os.ReadFile(filepath.Join(root, name))
			if err != nil {
				return nil, err
			}
			s.sources[path.Dir(name)] = append(s.sources[path.Dir(name)], scanSource(name, text))
		}
	}
	return s, nil
}

func isTestFile(name string) bool {
	return strings.HasSuffix(name, "_test.go") && !strings.Contains(name, "/testdata/")
}

func scanSource(name string, text []byte) source {
	src := source{isTest: isTestFile(name)}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(name, -1, len(text)), text, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if kind == token.STRING {
			value, _ := strconv.Unquote(literal) // the compiler reports a malformed string
			src.addString(value)
		}
	}
	return src
}

func (src *source) addString(value string) {
	if dir, ok := strings.CutPrefix(value, modulePrefix); ok {
		src.imports = append(src.imports, dir)
		return
	}
	if !src.isTest && strings.Contains(value, " ") {
		return // a message that refers the user to the manual
	}
	for _, word := range pathLike.FindAllString(value, -1) {
		switch {
		case ancestor.MatchString(word):
			src.patterns = append(src.patterns, "*")
		case docsDirectory.MatchString(word):
			src.patterns = append(src.patterns, "docs/*", "docs/*/*", "docs/*/*/*")
		case fileName.MatchString(word):
			src.patterns = append(src.patterns, unknownBase.ReplaceAllString(word, ""))
		}
	}
}

// matches compares a glob pattern with the last elements of a file's path, because the directory to
// which the pattern is relative is unknown.
func matches(pattern, name string) bool {
	for ; pattern != "."; pattern, name = path.Dir(pattern), path.Dir(name) {
		if ok, _ := path.Match(path.Base(pattern), path.Base(name)); !ok { // pathLike admits no brackets or escapes
			return false
		}
	}
	return true
}

// patternsOf returns the patterns in the packages, their tests, and all that these import.
func (s *snapshot) patternsOf(packages []string) (patterns []string) {
	visited := map[string]bool{}
	var visit func(dir string)
	visit = func(dir string) {
		if visited[dir] {
			return
		}
		visited[dir] = true
		patterns = append(patterns, unnamedInputs[dir]...)
		for _, src := range s.sources[dir] {
			if src.isTest && !slices.Contains(packages, dir) {
				continue
			}
			patterns = append(patterns, src.patterns...)
			for _, imported := range src.imports {
				visit(imported)
			}
		}
	}
	for _, dir := range packages {
		visit(dir)
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// inputsOf returns the files on which a part's result can depend.
func (s *snapshot) inputsOf(p part) []file {
	if p.packages == nil {
		return s.files
	}
	patterns := s.patternsOf(p.packages)
	return slices.DeleteFunc(slices.Clone(s.files), func(f file) bool {
		foreignTest := isTestFile(f.name) && !slices.Contains(p.packages, path.Dir(f.name))
		if !foreignTest && !document.MatchString(f.name) {
			return false
		}
		return !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, f.name) })
	})
}

// fingerprint identifies a part's command, its inputs and the Go toolchain.
func (s *snapshot) fingerprint(p part) string {
	h := sha256.New()
	fmt.Fprintf(h, "%s %q %q", runtime.Version(), p.command, s.inputsOf(p))
	return fmt.Sprintf("%.10x", h.Sum(nil))
}
