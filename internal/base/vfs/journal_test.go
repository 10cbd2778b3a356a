package vfs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// listing formats a directory tree, including file contents.
func listing(t *testing.T, fsys FS, dir string) (text string) {
	names, err := fsys.ReadDir(dir)
	must(t, err)
	for _, name := range names {
		info, err := fsys.Stat(filepath.Join(dir, name))
		if must(t, err); info.IsDir {
			text += name + "(" + listing(t, fsys, filepath.Join(dir, name)) + ")"
		} else {
			text += name + "=" + content(t, fsys, filepath.Join(dir, name)) + ";"
		}
	}
	return text
}

// fsPair is a real directory with a name journal, and the Mem that models it.
type fsPair struct {
	t     *testing.T
	root  string
	real  *journalFS
	model *Mem
}

// play runs a script on both file systems. Each file gets distinct content.
func play(t *testing.T, script string) fsPair {
	w := fsPair{t, t.TempDir(), &journalFS{dir: filepath.Join(t.TempDir(), "journal")}, NewMem(nil)}
	for i, step := range strings.Split(script, ", ") {
		words := strings.Fields(step)
		for fsys, root := range map[FS]string{w.real: w.root, w.model: "/"} {
			name := filepath.Join(root, words[len(words)-1])
			switch words[0] {
			case "create":
				write(t, fsys, name, fmt.Sprint(i), fsys == w.model)
			case "mkdir":
				must(t, fsys.MkdirAll(name))
			case "remove":
				must(t, fsys.Remove(name))
			case "rename":
				must(t, fsys.Rename(filepath.Join(root, words[1]), name))
			case "sync":
				must(t, fsys.SyncDir(name))
			case "syncfs": // simulated: a real syncfs would wait for other processes' writes
				must(t, journalVolume{&memVolume{m: w.model}, w.real}.Sync())
			}
		}
	}
	return w
}

func (w fsPair) powerLoss(seed uint64, keep float64) string {
	_, err := LoseNames(w.real.dir, rand.New(rand.NewPCG(seed, 0)), keep)
	must(w.t, err)
	return listing(w.t, osFS{}, w.root)
}

func TestLoseNamesMatchesTheCrashModel(t *testing.T) {
	for script, least := range map[string]string{
		"create a, create b, syncfs, create c, rename c a, remove b, create b":              "a=0;b=1;",
		"create a, syncfs, create b, rename b a, create b, rename b a, rename a c":          "a=0;",
		"create a, syncfs, rename a b, create a, remove b":                                  "a=0;",
		"create a, create c, syncfs, rename a b, rename c b":                                "a=0;c=1;",
		"mkdir d/e, create d/e/a, sync d/e, sync d":                                         "",
		"mkdir d, create d/a, sync ., create b":                                             "d()",
		"mkdir d, syncfs, create d/a, create b, sync d, remove d/a":                         "d(a=2;)",
		"mkdir d, create d/a, syncfs, remove d/a, rename d e, create e/a, sync e":           "d(a=5;)",
		"mkdir d, create d/a, syncfs, remove d/a, remove d, mkdir d, sync .":                "d()",
		"mkdir d, syncfs, remove d, mkdir d, create d/a":                                    "d()",
		"mkdir d, syncfs, create a, rename a d/a, sync d, create a, rename d/a d/b, sync .": "a=5;d(a=2;)",
	} {
		w := play(t, script)
		allowed, rng := map[string]bool{}, rand.New(rand.NewPCG(1, 0))
		for range 500 {
			allowed[listing(t, w.model.CrashClone(rng, Crash{Keep: 0.5}), "/")] = true
		}
		if got := w.powerLoss(0, 0); got != least || !allowed[got] {
			t.Errorf("%s: the worst power loss leaves %q, want %q of %v", script, got, least, allowed)
		}
		if got, want := play(t, script).powerLoss(0, 1), listing(t, w.model, "/"); got != want {
			t.Errorf("%s: a power loss that keeps all changes leaves %q, want %q", script, got, want)
		}
		for seed := range uint64(8) {
			if got := play(t, script).powerLoss(seed, 0.4); !allowed[got] {
				t.Errorf("%s: seed %d leaves %q, which is none of %v", script, seed, got, allowed)
			}
		}
	}
}

func TestKillBetweenJournalRecordAndOperation(t *testing.T) {
	const script, want = "create a, create b, mkdir d, syncfs", "a=0;b=1;d()"
	for _, c := range []change{{Made: "c"}, {Gone: "a"}, {Gone: "d"}, {Gone: "a", Made: "b"}, {Gone: "a", Made: "c"}, {Gone: "d", Made: "e"}} {
		w := play(t, script)
		for _, name := range []*string{&c.Made, &c.Gone} {
			if *name != "" {
				*name = filepath.Join(w.root, *name)
			}
		}
		must(t, w.real.doLocked(c, func() error { return nil }))
		must(t, os.WriteFile(change{Number: 99}.note(w.real.dir), nil, 0o640)) // a torn journal record
		if got := w.powerLoss(0, 0); got != want {
			t.Errorf("%v: the power loss leaves %q", c, got)
		}
	}
}

func TestSyncCoversOnlyEarlierDirectoryChanges(t *testing.T) {
	w := play(t, "create a")
	must(t, w.real.sync(func() error { write(t, w.real, filepath.Join(w.root, "b"), "", false); return nil }, anyChange))
	if w.real.sync(func() error { return errors.New("broken") }, anyChange) == nil {
		t.Error("a failed sync returned no error")
	}
	if got := w.powerLoss(0, 0); got != "a=0;" {
		t.Errorf("the power loss leaves %q", got)
	}
}
