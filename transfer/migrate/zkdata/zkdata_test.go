package zkdata

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

const newZxid = 2000<<32 | 1

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sampleTree() *zkclient.Tree {
	return &zkclient.Tree{Zxid: newZxid, Sessions: map[int64]int32{7: 6000, -9: 30000}, Nodes: map[string]zkclient.Node{
		"/":         {Children: 3},
		"/app":      {Data: []byte{}, Creates: 9, Children: 1, Stat: zkclient.Stat{Czxid: 1, Mzxid: 2, Pzxid: 3, Ctime: 4, Mtime: 5, Version: 6, Aversion: 7}},
		"/app-b":    {Container: true, ACL: []jute.ACL{{Perms: 1, Scheme: "ip", ID: "192.0.2.1"}}},
		"/app/lock": {Data: []byte("held"), Ephemeral: true, Session: 7},
		"/timed":    {TTL: 5000},
	}}
}

// oldServer has a dataDir and a dataLogDir with the files of an ensemble's member.
func oldServer(t *testing.T) Server {
	s := Server{t.TempDir(), t.TempDir()}
	for i, names := range [][]string{{"snapshot.100000005", "snapshot.2.gz", acceptedEpoch, currentEpoch, "notes"}, {"log.100000001"}} {
		must(t, os.Mkdir(filepath.Join(s[i], versionDir), 0o755))
		for _, name := range names {
			must(t, os.WriteFile(filepath.Join(s[i], versionDir, name), []byte("old"), 0o644))
		}
	}
	return s
}

// listing has the path of each file, with its content if that is short.
func listing(t *testing.T, s Server) (files []string) {
	for _, dir := range s {
		root := os.DirFS(filepath.Join(dir, versionDir))
		must(t, fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
			if data, _ := fs.ReadFile(root, path); len(data) > 10 {
				files = append(files, path)
			} else if err == nil && !e.IsDir() {
				files = append(files, path+"="+string(data))
			}
			return err
		}))
	}
	return files
}

func expectInstalled(t *testing.T, s Server) {
	t.Helper()
	const aside = "before-rollback-7d000000001/"
	want := []string{"acceptedEpoch=2000", aside + "acceptedEpoch=old", aside + "currentEpoch=old", aside + "snapshot.100000005=old", aside + "snapshot.2.gz=old",
		"currentEpoch=2000", "notes=old", "snapshot.7d000000001", aside + "log.100000001=old"}
	if got := listing(t, s); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	files, err := zkclient.ReadFiles(s...)
	must(t, err)
	if got := files.Tree(); !reflect.DeepEqual(got, sampleTree()) {
		t.Errorf("got %+v, want %+v", got, sampleTree())
	}
}

func TestInstallSetsTheOldFilesAsideAndCanBeRepeated(t *testing.T) {
	s := oldServer(t)
	must(t, errors.Join(s.Check(), s.Stage(Encode(sampleTree()))))
	for range 2 {
		must(t, s.Install(newZxid))
		expectInstalled(t, s)
	}
}

func TestRepeatedInstallKeepsWhatTheServerHasWrittenSince(t *testing.T) {
	s := oldServer(t)
	must(t, errors.Join(s.Stage(Encode(sampleTree())), s.Install(newZxid)))
	for _, name := range []string{currentEpoch, "log.7d100000001"} {
		must(t, os.WriteFile(filepath.Join(s[0], versionDir, name), []byte("2001"), 0o644))
	}
	before := listing(t, s)
	must(t, s.Install(newZxid))
	if got := listing(t, s); !reflect.DeepEqual(got, before) {
		t.Errorf("got %v, want %v", got, before)
	}
}

func TestInterruptedInstallContinues(t *testing.T) {
	for _, blocked := range []string{"snapshot.2.gz", "snapshot.100000005"} {
		s := oldServer(t)
		must(t, s.Stage(Encode(sampleTree())))
		obstacle := filepath.Join(s[0], versionDir, asideDir(newZxid), blocked)
		must(t, os.MkdirAll(obstacle, 0o755))
		err := s.Install(newZxid)
		epoch, _ := os.ReadFile(filepath.Join(s[0], versionDir, currentEpoch))
		if err == nil || string(epoch) != "old" {
			t.Fatalf("the epoch is %s after %v, so the server could start", epoch, err)
		}
		must(t, errors.Join(os.Remove(obstacle), s.Install(newZxid)))
		expectInstalled(t, s)
	}
}

func TestUnstageLeavesTheServerAsItWas(t *testing.T) {
	s := oldServer(t)
	before := listing(t, s)
	must(t, errors.Join(s.Stage(Encode(sampleTree())), s.Stage(Encode(sampleTree())), s.Unstage()))
	err := s.Install(newZxid)
	if got := listing(t, s); !reflect.DeepEqual(got, before) || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("got %v and %v, want %v", got, err, before)
	}
}

func TestLinkIsNotFollowedOutOfTheDirectory(t *testing.T) {
	s, outside := oldServer(t), t.TempDir()
	must(t, errors.Join(s.Stage(Encode(sampleTree())), os.Symlink(outside, filepath.Join(s[0], versionDir, asideDir(newZxid)))))
	err := s.Install(newZxid)
	if entries, _ := os.ReadDir(outside); err == nil || len(entries) > 0 {
		t.Errorf("got %v, and %v outside", err, entries)
	}
}

func TestServerWithoutFilesIsRefused(t *testing.T) {
	if (Server{t.TempDir()}).Check() == nil {
		t.Error("a directory without version-2 was accepted")
	}
}
