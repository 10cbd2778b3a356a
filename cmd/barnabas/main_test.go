package main

import (
	"path/filepath"
	"testing"
)

// Scripts use the exit code to decide whether to retry. The integration tests cover signals.
func TestExitCodesWithoutASignal(t *testing.T) {
	dir := t.TempDir()
	for want, all := range [][][]string{
		0: {{"version"}, {"server", "--check", "--log.dirs", dir}},
		1: {{"log", "verify", filepath.Join(dir, "gone")}},
		2: {{"nonsense"}, {"topic", "nonsense"}, {"topic", "create"}, {"version", "--nonsense"}, {"server", "--check", "--nonsense"}, {"cluster", "recover"}, {"server", "one", "two"},
			{"server", "--check", "--log.dirs", dir, "--override", "num.partitions=many"}, {"server", "--check", "--log-level", "loud"},
			{"server", "--check", filepath.Join(dir, "gone.properties")}},
	} {
		for _, args := range all {
			if got := run(args); got != want {
				t.Errorf("%q: exit code %d, want %d", args, got, want)
			}
		}
	}
}
