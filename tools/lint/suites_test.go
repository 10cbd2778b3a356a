package lint

import (
	"strings"
	"testing"
	"testing/fstest"
)

// smallRepository returns a repository, with further files given as path, content, ...
func smallRepository(files ...string) fstest.MapFS {
	root := fstest.MapFS{}
	files = append([]string{
		"a/a_test.go", "package a\nfunc TestMain(m *testing.M) {}\nfunc TestOne(t *testing.T) {}\nfunc FuzzTwo(f *testing.F) {}\n",
		"b/b_linux_test.go", "package b\nfunc TestOne(t *testing.T) {}\nfunc TestThree(t *testing.T) {}\n",
		"b/testdata/c_test.go", "//go:build never\n\npackage c\nfunc TestIgnored(t *testing.T) {}\n",
		"tools/dist/go.mod", "module dist\n",
		"tools/dist/d_test.go", "package main\nfunc TestDist(t *testing.T) {}\n",
	}, files...)
	for i := 0; i < len(files); i += 2 {
		root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	return root
}

func tagged(constraint string) string {
	return "//go:build " + constraint + "\n\npackage b\nfunc TestTagged(t *testing.T) {}\n"
}

func TestBuildConstraintDecidesTheSuite(t *testing.T) {
	for constraint, want := range map[string]Suite{
		"linux": CISuite, "release": ReleaseSuite, "compat": ReleaseSuite, "deploy": ReleaseSuite, "release || compat": ReleaseSuite,
		"other": NoSuite, "release && compat": NoSuite, "release && windows": NoSuite,
		"linux && release": NoSuite, // the Makefile selects by the first tag
	} {
		tests, err := FindTests(fstest.MapFS{"b/b_test.go": {Data: []byte(tagged(constraint))}})
		if err != nil {
			t.Fatal(err)
		}
		if got := tests[0].Suite(); got != want {
			t.Errorf("%s: the suite is %d, want %d", constraint, got, want)
		}
	}
}

func TestCheckReportsEachFault(t *testing.T) {
	for _, c := range []struct {
		want  string
		files []string
	}{
		{"", nil},
		{"neither CI nor the release check runs TestTagged", []string{"b/tagged_test.go", tagged("other")}},
		{"neither CI nor the release check runs TestMac", []string{"a/a_darwin_test.go", "package a\nfunc TestMac(t *testing.T) {}\n"}},
		{"neither CI nor the release check runs TestAlone", []string{"m/go.mod", "module m\n", "m/x/x_test.go", "package x\nfunc TestAlone(t *testing.T) {}\n"}},
	} {
		tests, err := FindTests(smallRepository(c.files...))
		if err != nil {
			t.Fatal(err)
		}
		faults := NeverRun(tests)
		if c.want == "" && len(faults) > 0 || c.want != "" && (len(faults) != 1 || !strings.Contains(faults[0], c.want)) {
			t.Errorf("%q: got %q, want %q", c.files, faults, c.want)
		}
	}
}
