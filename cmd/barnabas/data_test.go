package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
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
	expectFiles(t, "meta.properties", "set-aside/*/partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log")
}

// expectFiles checks that the working directory has one file for each pattern, and no others.
func expectFiles(t *testing.T, patterns ...string) {
	t.Helper()
	files := filesIn(t, ".")
	for _, pattern := range patterns {
		matches, err := filepath.Glob(pattern)
		if err != nil || len(matches) != 1 {
			t.Fatalf("%s matches %q (%v), want one of %q", pattern, matches, err, files)
		}
		delete(files, matches[0])
	}
	if len(files) > 0 {
		t.Fatalf("unexpected files: %q", files)
	}
}

// oneServer is a network in which every address leads to the same test server.
type oneServer struct {
	machine.Network
	addr string
}

func (n oneServer) Dial(ctx context.Context, _ string) (net.Conn, error) {
	return n.Network.Dial(ctx, n.addr)
}

// All nodes have the same paths, so a directory that another node does not use may be in use here.
func TestSetAsideTrustsOnlyTheLocalBroker(t *testing.T) {
	enterLogDir(t)
	holdNodeLock(t, ".")
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"healthy":false,"reasons":[{"name":"unknown directory","detail":"partitions/t-0: why"}]}`)
	}))
	defer admin.Close()
	m := machine.Local()
	m.Network = oneServer{m.Network, admin.Listener.Addr().String()}
	setAside := func(flags ...string) (string, error) {
		var out strings.Builder
		args := append([]string{"data", "set-aside", "partitions/t-0"}, flags...)
		err := cli.Run(t.Context(), m, args, strings.NewReader(""), &out, &out)
		return out.String(), err
	}
	expectNoChange(t, ".", "may be another node", setAside, "--admin", "other.test:8080")
	_, err := setAside("--admin", "localhost:8080")
	noError(t, err)
	expectFiles(t, "meta.properties", "set-aside/*/partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log")
}

func TestPutBackUndoesSetAside(t *testing.T) {
	enterLogDir(t)
	before := filesIn(t, ".")
	out, err := runData("set-aside", "partitions/t-0")
	noError(t, err)
	expectFiles(t, "meta.properties", "set-aside/*/partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log")
	_, err = runData("put-back", strings.TrimSpace(strings.TrimPrefix(out, "moved to ")))
	noError(t, err)
	if after := filesIn(t, "."); !maps.Equal(after, before) {
		t.Errorf("the files are %q, want %q", after, before)
	}
}

func TestDataDeleteRemovesOnlyItsPath(t *testing.T) {
	enterLogDir(t)
	_, err := runData("set-aside", "partitions/t-0")
	noError(t, err)
	_, err = runData("delete", "set-aside/batch", "--yes")
	noError(t, err)
	expectFiles(t, "meta.properties", "set-aside/*/partitions/t-0/0.log")
}

func TestExportedDataIsImportedIntoSetAside(t *testing.T) {
	enterLogDir(t)
	noError(t, os.WriteFile("partitions/t-0/0.log", []byte("records"), 0o600))
	var archive, out strings.Builder
	args := []string{"data", "export", "partitions/t-0"}
	noError(t, cli.Run(t.Context(), machine.Local(), args, strings.NewReader(""), &archive, &out))
	expectFiles(t, "meta.properties", "partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log")

	t.Chdir(t.TempDir())
	args = []string{"data", "import", "."}
	noError(t, cli.Run(t.Context(), machine.Local(), args, strings.NewReader(archive.String()), &out, &out))
	expectFiles(t, "set-aside/*/partitions/t-0/0.log")
	for name, content := range filesIn(t, ".") {
		if content != "records" {
			t.Errorf("%s holds %q", name, content)
		}
	}
}

func TestAcceptLossCreatesOnlyItsMarker(t *testing.T) {
	enterLogDir(t)
	noError(t, os.Mkdir("raft", 0o700))
	_, err := runData("accept-loss", ".")
	noError(t, err)
	expectFiles(t, "raft/accept-loss", "meta.properties", "partitions/t-0/0.log", "set-aside/batch/partitions/u-0/0.log")
}
