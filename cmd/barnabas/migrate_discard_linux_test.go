package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	kafkaSegment = "t-0/00000000000000000000.log"
	nodeSegment  = "__barnabas-0/data/partitions/t-0/00000000000000000000.log"
)

// migratedHost returns the log directory of a stopped node that has served since its migration, and
// a function that runs `migrate rollback` for it.
func migratedHost(t *testing.T) (dir string, rollback func(flags ...string) (string, error)) {
	dir = t.TempDir()
	config := filepath.Join(t.TempDir(), "server.properties")
	noError(t, os.WriteFile(config, []byte("broker.id=0\nzookeeper.connect=unused.test:2181\nlog.dirs="+dir), 0o600))
	for name, content := range map[string]string{
		"meta.properties":                   "broker.id=0\n",
		kafkaSegment:                        "before the switch",
		nodeSegment:                         "after the switch",
		"__barnabas-0/migration/state.json": `{"version":2,"phase":"started","release":"1.1","disks":1}`,
	} {
		path := filepath.Join(dir, name)
		noError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		noError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return dir, func(flags ...string) (string, error) {
		var out strings.Builder
		cmd := migrateRollback()
		cmd.SilenceUsage = true
		cmd.Flags().String("output", "text", "") // inherited from the root command
		cmd.SetIn(strings.NewReader(""))
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(append([]string{"--config", config}, flags...))
		err := cmd.Execute()
		return out.String(), err
	}
}

func TestRollbackDiscardsTheNodesDataOnlyWithConsent(t *testing.T) {
	dir, rollback := migratedHost(t)
	expectNoChange(t, dir, "--yes", rollback, "--discard")
	expectNoChange(t, dir, "--yes", rollback, "--overwrite-kafka")

	_, err := rollback("--discard", "--yes")
	noError(t, err)
	files := filesIn(t, dir)
	if got := files[filepath.Join(dir, kafkaSegment)]; got != "before the switch" {
		t.Errorf("Kafka's segment holds %q", got)
	}
	var copies []string
	for path, content := range files {
		if content == "after the switch" {
			copies = append(copies, path)
		}
	}
	if len(copies) != 1 || copies[0] == filepath.Join(dir, nodeSegment) {
		t.Errorf("the node's segment is in %q, want it moved out of the data directory", copies)
	}
}
