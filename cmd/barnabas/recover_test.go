package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// filesIn returns the contents of the files below a directory, other than locks. Of the Raft log's
// files it returns only the names, because opening the log writes to them. A recovery adds a snapshot.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	noError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == ".lock" {
			return err
		}
		if strings.HasPrefix(path, filepath.Join(dir, "raft")) {
			files[path] = ""
			return nil
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}))
	return files
}

// expectNoChange checks that a command prints or fails with a text, and changes no file in dir.
func expectNoChange(t *testing.T, dir, want string, command func(args ...string) (string, error), args ...string) {
	t.Helper()
	before := filesIn(t, dir)
	out, err := command(args...)
	if !strings.Contains(fmt.Sprint(out, err), want) {
		t.Errorf("%q printed %q and returned %v, want %q", args, out, err, want)
	}
	if !maps.Equal(filesIn(t, dir), before) {
		t.Errorf("%q changed files", args)
	}
}

// holdNodeLock stands for a node that runs in a directory.
func holdNodeLock(t *testing.T, dir string) {
	lock, err := vfs.OS().Lock(filepath.Join(dir, ".lock"))
	noError(t, err)
	t.Cleanup(func() { noError(t, lock.Close()) })
}

func clusterRecover(args ...string) (string, error) {
	var out strings.Builder
	cmd := recoverCommand()
	cmd.SilenceUsage = true
	cmd.SetIn(strings.NewReader(""))
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	err := cmd.Execute()
	return out.String(), err
}

// blankNode returns a data directory with an identity and no metadata, as a failed restore leaves it.
func blankNode(t *testing.T) string {
	dir := t.TempDir()
	_, err := clusterRecover(dir, "--from", filepath.Join(dir, "missing"))
	if !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("got %v, want a missing backup", err)
	}
	return dir
}

// stoppedNode returns a data directory whose metadata lists other nodes at the given cluster ports.
func stoppedNode(t *testing.T, cluster string, peers ...state.Endpoint) string {
	dir := blankNode(t)
	self := node.DescribeDataDir(dir).Directory
	im := state.NewImporter(state.ImportHeader{ClusterID: cluster, Term: 1})
	im.AddBroker(state.Broker{ID: 1, Directory: self})
	for i, port := range peers {
		im.AddBroker(state.Broker{ID: id.BrokerID(2 + i), Directory: id.DirectoryID(fmt.Sprint("peer-", i)), Cluster: port})
	}
	var snapshot bytes.Buffer
	_, err := im.Finish().Snapshot().WriteTo(&snapshot)
	raftDir := filepath.Join(dir, "raft")
	noError(t, errors.Join(err, os.RemoveAll(raftDir)))
	voter := raftmeta.Member{ID: self, Addr: "unused", Voter: true}
	quiet := slog.New(slog.DiscardHandler)
	noError(t, raftmeta.Seed(raftDir, &snapshot, []raftmeta.Member{voter}, quiet))
	return dir
}

// backupOf returns a node's snapshot file, which has the format of a backup.
func backupOf(t *testing.T, dir string) string {
	for path := range filesIn(t, dir) {
		if filepath.Ext(path) == ".snap" {
			return path
		}
	}
	t.Fatal("the node has no snapshot")
	return ""
}

// A running majority would follow the recovered node, and discard its newer metadata.
func TestRecoveryRefusesBesideARunningNode(t *testing.T) {
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer peer.Close()
	dir := stoppedNode(t, "a", state.Endpoint{}, state.Endpoint{Host: "127.0.0.1", Port: int32(peer.Addr().(*net.TCPAddr).Port)})
	expectNoChange(t, dir, "a node is running at", clusterRecover, dir, "--yes")
	holdNodeLock(t, dir)
	expectNoChange(t, dir, "maintenance mode with", clusterRecover, dir, "--yes")
}

func TestRecoveryRequiresMetadata(t *testing.T) {
	empty := t.TempDir()
	expectNoChange(t, empty, "is not a data directory", clusterRecover, empty, "--yes")
	expectNoChange(t, empty, "standard input is empty", clusterRecover, empty, "--yes", "--from", "-")
	blank := blankNode(t)
	expectNoChange(t, blank, "contains no cluster metadata", clusterRecover, blank, "--yes")
}

func TestRecoveryRequiresConsentAndAWholeBackupOfItsCluster(t *testing.T) {
	dir := stoppedNode(t, "a")
	expectNoChange(t, dir, "add --yes", clusterRecover, dir)
	expectNoChange(t, dir, "belongs to cluster b", clusterRecover, dir, "--yes", "--from", backupOf(t, stoppedNode(t, "b")))
	whole, err := os.ReadFile(backupOf(t, dir))
	noError(t, err)
	backup := filepath.Join(t.TempDir(), "backup")
	noError(t, os.WriteFile(backup, whole[:len(whole)-1], 0o600))
	expectNoChange(t, dir, "not a complete metadata backup", clusterRecover, dir, "--yes", "--from", backup)
	noError(t, os.WriteFile(backup, whole, 0o600))
	_, err = clusterRecover(dir, "--yes", "--from", backup)
	noError(t, err)
}

// The backup has two nodes, and the directory's own metadata only one.
func TestRecoveryReplacesTheMetadataWithTheBackup(t *testing.T) {
	dir := stoppedNode(t, "a")
	backup := backupOf(t, stoppedNode(t, "a", state.Endpoint{}))
	_, err := clusterRecover(dir, "--yes", "--from", backup)
	noError(t, err)
	remains, err := node.OpenRemains(dir, "", slog.New(slog.DiscardHandler))
	noError(t, err)
	stored := remains.Account()
	noError(t, remains.Close())
	if stored.Nodes != 2 || len(stored.Lost) != 0 {
		t.Errorf("the directory holds %+v, want two nodes and no other voter", stored)
	}
}
