package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// inModule changes to a new module with some files, and instruments those whose names begin with main.
func inModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	files["go.mod"] = "module example\n\ngo 1.27\n"
	for name, text := range files {
		err := os.WriteFile(name, []byte(text), 0o644)
		if err != nil {
			t.Fatal(err)
		}
	}
	output(t, "instrument", "out", ".:^main")
}

func output(t *testing.T, args ...string) string {
	t.Helper()
	var text strings.Builder
	err := run(&text, args)
	if err != nil {
		t.Fatal(err)
	}
	return text.String()
}

const program = `package main

// A constant cannot be instrumented.
// It must stay as it is.
const fixed = true || false

func check(n int, on bool, err error) bool {
	return err != nil || n < 0 || (n > 1 && !(on && n+1 == 3))
}

func main() {
	var lastErr error
	_ = check(0, true, nil) || check(2, false, nil) || !fixed
	_ = lastErr != nil && fixed
	for i := 0; i < 2; i++ {
		switch {
		case i >= 1:
		case i == 5:
		}
	}
	if lastErr == nil {
		return
	}
}
`

func TestSitesThatNeverDecideAreListed(t *testing.T) {
	inModule(t, map[string]string{"main.go": program, "other.go": "package main\n\nvar _ = fixed && check(0, true, nil)\n"})
	log, err := filepath.Abs(filepath.Join("out", decidedFile))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(logVariable, log)
	text, err := exec.Command("go", "run", "-overlay", filepath.Join("out", overlayFile), ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	const want = `main.go:8:9: error err != nil
main.go:8:23: operand n < 0
main.go:8:42: operand !(on && n+1 == 3)
main.go:8:33: boundary n > 1
main.go:8:50: operand n+1 == 3
main.go:13:53: operand !fixed
main.go:13:6: operand check(0, true, nil)
main.go:14:24: operand fixed
main.go:18:8: condition i == 5
main.go:21:5: error lastErr == nil
.: undecided: operand 6 of 9, condition 1 of 2, error 2 of 3, boundary 1 of 2
`
	if got := output(t, "report", "out"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

const writer = `package main

type file struct{ synced bool }

func (f *file) Sync() error { f.synced = true; return nil }

func write(f *file, size int, err error) error {
	if err != nil {
		return err
	}
	if size <= 1 {
		return nil
	}
	return f.Sync()
}

func main() {}
`

const writerTest = `package main

import "testing"

func TestSync(t *testing.T) {
	f := &file{}
	if write(f, 1, nil) != nil || write(f, 2, nil) != nil || !f.synced {
		t.Fail()
	}
}

func TestSmallWrite(t *testing.T) {
	f := &file{}
	if write(f, 0, nil) != nil || f.synced {
		t.Fail()
	}
}
`

func TestPlantedFaultsAreCaughtOrSurvive(t *testing.T) {
	inModule(t, map[string]string{"main.go": writer, "main_test.go": writerTest})
	got := strings.Split(strings.TrimSpace(output(t, "plant", "out", "7", "9", ".")), "\n")
	slices.Sort(got)
	want := []string{
		"main.go:11:5: boundary size <= 1: SURVIVES",
		"main.go:11:5: condition size <= 1: caught in . by TestSmallWrite",
		"main.go:14:9: sync f.Sync(): caught in . by TestSync",
		"main.go:8:5: error err != nil: SURVIVES, and never decides",
		"seed 7: the short tests catch 2 of 4 faults, drawn from 4",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNothingIsPlantedWhileTestsFail(t *testing.T) {
	inModule(t, map[string]string{"main.go": writer, "main_test.go": strings.Replace(writerTest, "!f.synced", "f.synced", 1)})
	var text strings.Builder
	err := run(&text, []string{"plant", "out", "7", "1", "."})
	if err == nil || !strings.Contains(err.Error(), "fail without a fault") || text.Len() > 0 {
		t.Errorf("got %q, %v", &text, err)
	}
}
