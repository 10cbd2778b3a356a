package testtool

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// Generated fails the test unless the file, named relative to the repository's root, contains
// exactly text. With BARNABAS_UPDATE=1, which `make generate` sets, it rewrites the file instead.
func Generated(t testing.TB, file, text string) {
	t.Helper()
	path := filepath.Join(Root(t), filepath.FromSlash(file))
	if os.Getenv("BARNABAS_UPDATE") == "1" {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
		return
	}
	committed, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v: run `make generate` and commit the result", err)
	}
	if string(committed) != text {
		t.Errorf("%s is stale: run `make generate` and commit the result", file)
	}
}
