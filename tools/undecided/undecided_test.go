package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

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
}
`

func TestOperandsThatNeverDecideAreListed(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := filepath.Abs("out")
	for name, text := range map[string]string{"go.mod": "module example\n\ngo 1.26\n", "main.go": program} {
		if err == nil {
			err = os.WriteFile(name, []byte(text), 0o644)
		}
	}
	if err == nil {
		err = run([]string{"instrument", "out", "."})
	}
	if err != nil {
		t.Fatal(err)
	}
	if output, err := exec.Command("go", "run", "-overlay", filepath.Join(out, overlayFile), ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	var got strings.Builder
	if err := report(&got, out); err != nil {
		t.Fatal(err)
	}
	const want = `main.go:8:23: || n < 0
main.go:8:42: && !(on && n+1 == 3)
main.go:8:50: && n+1 == 3
main.go:13:53: || !fixed
main.go:13:6: || check(0, true, nil)
main.go:14:24: && fixed
.: 6 of 9 operands (66.7%) decide nothing, besides 1 plain error checks
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
