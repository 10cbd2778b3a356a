package gates

import (
	"strings"
	"testing"
	"testing/fstest"
)

// repository returns a small repository, with further files given as path, content, ...
func repository(files ...string) fstest.MapFS {
	root := fstest.MapFS{}
	files = append([]string{
		ListFile, "",
		PromisesFile, "",
		"Makefile", "compat: tools ## help\n",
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

const taggedTest = "//go:build compat\n\npackage b\nfunc TestTagged(t *testing.T) {}\n"

func TestListDecidesTheGate(t *testing.T) {
	for list, want := range map[string]string{
		"":                       "a.TestOne a.FuzzTwo b.TestOne b.TestThree tools/dist.TestDist | ",
		"Too slow.\n\ta TestOne": "a.FuzzTwo b.TestOne b.TestThree tools/dist.TestDist | a.TestOne",
		"Too slow.\n\tb":         "a.TestOne a.FuzzTwo tools/dist.TestDist | b.TestOne b.TestThree",
		"Too slow.\n\ttag compat: make compat\n\ta FuzzTwo: make compat": "a.TestOne b.TestOne b.TestThree tools/dist.TestDist | a.FuzzTwo b.TestTagged",
	} {
		g, err := Load(repository(ListFile, list, "b/tagged_test.go", taggedTest))
		if err != nil {
			t.Fatal(err)
		}
		names := map[Gate][]string{}
		for _, test := range g.Tests {
			names[g.Of(test)] = append(names[g.Of(test)], test.Package+"."+test.Name)
		}
		if got := strings.Join(names[CI], " ") + " | " + strings.Join(names[Release], " "); got != want {
			t.Errorf("with %q, CI | release check run %q, want %q", list, got, want)
		}
	}
}

func TestCheckReportsEachFault(t *testing.T) {
	for _, c := range []struct {
		want  string
		files []string
	}{
		{"", nil},
		{"", []string{"b/tagged_test.go", taggedTest, ListFile, "# Header\n\nToo slow.\n\ttag compat: make compat\n"}},
		{"no gate runs TestTagged", []string{"b/tagged_test.go", taggedTest}},
		{"no gate runs TestTagged", []string{"b/tagged_test.go", taggedTest, ListFile, "Too slow.\n\tb\n"}},
		{"no gate runs TestMac", []string{"a/a_darwin_test.go", "package a\nfunc TestMac(t *testing.T) {}\n"}},
		{"no gate runs TestAlone", []string{"m/go.mod", "module m\n", "m/x/x_test.go", "package x\nfunc TestAlone(t *testing.T) {}\n"}},
		{`:2: "a TestGone" matches no test`, []string{ListFile, "Too slow.\n\ta TestGone\n"}},
		{`:2: "gone" matches no test`, []string{ListFile, "Too slow.\n\tgone\n"}},
		{`:3: "a TestOne" matches no test`, []string{ListFile, "Too slow.\n\ta\n\ta TestOne\n"}},
		{"matches no test", []string{ListFile, "Too slow.\n\ttag compat: make compat\n"}},
		{"has no target gone", []string{ListFile, "Too slow.\n\tmake gone\n"}},
		{":4: \"b\" has no reason", []string{ListFile, "Too slow.\n\ta\n\n\tb\n"}},
		{"indent it", []string{ListFile, "Too slow.\na TestOne\n"}},
		{"none of the forms", []string{ListFile, "Too slow.\n\ta TestOne FuzzTwo\n"}},
		{"wrong gate", []string{PromisesFile, "`TestThree` (release)"}},
		{"wrong gate", []string{PromisesFile, "`TestThree`", ListFile, "Too slow.\n\tb\n"}},
		{"several packages have `TestOne`", []string{PromisesFile, "`TestOne`"}},
		{"there is no test `a TestThree`", []string{PromisesFile, "`a TestThree`"}},
		{"wrong gate", []string{PromisesFile, "`b TestOne`", ListFile, "Too slow.\n\tb\n"}},
		{"", []string{PromisesFile, "`TestThree` (release), `a TestOne`, `b TestOne` (release), `FuzzTwo`", ListFile, "Too slow.\n\tb\n"}},
	} {
		var faults []string
		g, err := Load(repository(c.files...))
		if err == nil {
			faults, err = g.Check()
		}
		if err != nil {
			faults = append(faults, err.Error())
		}
		if c.want == "" && len(faults) > 0 || c.want != "" && (len(faults) != 1 || !strings.Contains(faults[0], c.want)) {
			t.Errorf("%q: got %q, want %q", c.files, faults, c.want)
		}
	}
}
