package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli"
)

func runData(args ...string) (string, error) {
	var out strings.Builder
	root := cli.New(cli.Streams{In: strings.NewReader(""), Out: &out, Err: &out}, "test")
	root.SetArgs(append([]string{"data"}, args...))
	err := root.Execute()
	return out.String(), err
}

// enterLogDir makes the working directory a log directory with t-0 in use and u-0 set aside.
func enterLogDir(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"meta.properties", "partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log"} {
		noError(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte("x"), 0o600)))
	}
}

func TestRefusedDataCommandChangesNoFile(t *testing.T) {
	enterLogDir(t)
	expectNoChange(t, ".", "--yes would delete", runData, "delete", "set-aside/batch")
	expectNoChange(t, ".", "name one of the directories", runData, "delete", "set-aside", "--yes")
	expectNoChange(t, ".", "accepts only what", runData, "delete", "partitions/t-0", "--yes")
	expectNoChange(t, ".", "accepts only what", runData, "put-back", "partitions/t-0")
	expectNoChange(t, ".", "the path is empty", runData, "set-aside", "")
	expectNoChange(t, ".", "holds no data", runData, "set-aside", ".lock")
	expectNoChange(t, ".", "set aside already", runData, "set-aside", "set-aside/batch/partitions")
	expectNoChange(t, ".", "has no metadata log", runData, "accept-loss", ".")
	noError(t, os.Mkdir("raft", 0o700))
	expectNoChange(t, ".", "has no metadata log", runData, "accept-loss", "partitions/t-0")
}

// The journal may hold the only copy of a partition's latest records.
func TestPartitionDoesNotMoveWithoutTheJournal(t *testing.T) {
	enterLogDir(t)
	noError(t, os.Mkdir("partitions/barnabas.journal.0", 0o700)) // unreadable, even for root
	expectNoChange(t, ".", "barnabas.journal.0", runData, "set-aside", "partitions/t-0")
	expectNoChange(t, ".", "barnabas.journal.0", runData, "put-back", "set-aside/batch/partitions/u-0")
}

func TestRunningBrokerGivesUpOnlyAnUnknownDirectory(t *testing.T) {
	enterLogDir(t)
	holdNodeLock(t, ".")
	setAside := func(health string) []string {
		admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, health) }))
		t.Cleanup(admin.Close)
		return []string{"set-aside", "partitions/t-0", "--admin", admin.Listener.Addr().String()}
	}
	const report = `{"healthy":false,"reasons":[{"name":%q,"detail":"partitions/%s: why"}]}`
	expectNoChange(t, ".", "cannot be asked", runData, setAside("{}")...)
	expectNoChange(t, ".", "a broker is using", runData, setAside(fmt.Sprintf(report, "unknown directory", "t-1"))...)
	expectNoChange(t, ".", "a broker is using", runData, setAside(fmt.Sprintf(report, "corrupt log", "t-0"))...)
	_, err := runData(setAside(fmt.Sprintf(report, "unknown directory", "t-0"))...)
	noError(t, err)
}
