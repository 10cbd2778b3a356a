package lint

import (
	"bytes"
	"go/build"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

const (
	mainModule = "."
	distModule = "tools/dist" // `make lint` runs its tests
)

// Test is a top-level test, fuzz target or example.
type Test struct {
	Name    string
	File    string // relative to the root, like Package and Module
	Package string
	Module  string
	header  []byte // of File, up to the package clause
}

var (
	testFunction  = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)|^func (Example\w*)\(\)`)
	packageClause = regexp.MustCompile(`(?m)^package \w+`)
)

// FindTests lists the tests in all directories that the go command does not ignore.
func FindTests(root fs.FS) (tests []Test, err error) {
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		ignored := d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "_")
		if ignored && d.IsDir() {
			return fs.SkipDir
		}
		if ignored || !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		t := Test{File: name, Package: path.Dir(name), Module: moduleOf(root, path.Dir(name)), header: source}
		if clause := packageClause.FindIndex(source); clause != nil {
			t.header = source[:clause[1]]
		}
		for line := range bytes.Lines(source) {
			if !bytes.HasPrefix(line, []byte("func ")) {
				continue // skips the slow regular expression for most lines
			}
			if m := testFunction.FindSubmatch(line); m != nil {
				t.Name = string(m[1]) + string(m[2])
				tests = append(tests, t)
			}
		}
		return nil
	})
	return tests, err
}

func moduleOf(root fs.FS, dir string) string {
	for ; dir != mainModule; dir = path.Dir(dir) {
		if _, err := fs.Stat(root, path.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}

// builds reports whether the test is compiled on the suites' platform with a build tag, or with none.
func (t Test) builds(tag string) bool {
	c := build.Context{GOOS: "linux", GOARCH: "amd64", Compiler: "gc", ReleaseTags: build.Default.ReleaseTags, BuildTags: strings.Fields(tag),
		OpenFile: func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(t.header)), nil }}
	match, err := c.MatchFile(t.Package, path.Base(t.File))
	return match && err == nil
}
