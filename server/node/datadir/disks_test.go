package datadir

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition"
)

// Each start detects unmounted, failing and foreign log.dirs. The disks are mounted at /b and /c.
func TestLogDirsAtEachStart(t *testing.T) {
	mem := vfs.NewMem(time.Now)
	mounted := map[string]bool{"/b": true, "/c": true}
	broken := ""
	fs := vfs.WithFaults(mem, func(op vfs.Op) error {
		if broken != "" && strings.HasPrefix(op.Name, broken) {
			return unix.EIO
		}
		return nil
	})
	mountPoint := func(name string) string {
		for ; name != "/" && !mounted[name]; name = filepath.Dir(name) {
		}
		return name
	}
	type first struct {
		path, dirs string
		id         id.DirectoryID // configured
		adopt      bool
	}
	start := func(f first) (out []partition.Dir, err error) {
		t.Helper()
		d, err := Open(fs, f.path, Identity{Directory: f.id})
		if err != nil {
			return nil, err
		}
		defer func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		}()
		if err := vfs.EnsureDir(mem, d.RaftDir()+"/wal"); err != nil {
			t.Fatal(err)
		}
		return d.OpenDisks(strings.Fields(f.dirs), f.adopt, mountPoint, time.Hour)
	}
	expect := func(lost ...string) {
		t.Helper()
		dirs, err := start(first{path: "/a", dirs: "/b/kafka /c/kafka"})
		if err != nil || len(dirs) != 3 || dirs[0] != (partition.Dir{Path: "/a/partitions"}) || dirs[1].Path != "/b/kafka/partitions" {
			t.Fatalf("%+v %v", dirs, err)
		}
		for i, why := range append(lost, "", "")[:2] {
			if got := dirs[i+1].Lost; (got != nil) != (why != "") || got != nil && !strings.Contains(got.Error(), why) {
				t.Errorf("%s: %v, want %q", dirs[i+1].Path, got, why)
			}
		}
	}
	expect()
	expect()
	mounted["/b"] = false
	for range 2 { // the mount point is remembered across starts
		expect("nothing is mounted at /b")
	}
	if _, err := mem.Stat("/b/kafka/partitions"); !errors.Is(err, vfs.ErrNotExist) {
		t.Errorf("the mount point was written to: %v", err)
	}
	mounted["/b"], broken = true, "/c"
	expect("", "input/output error")
	broken = ""
	expect()
	if member, err := Open(fs, "/m", Identity{}); err != nil || member.SetClusterID("c") != nil || vfs.EnsureDir(mem, member.RaftDir()+"/wal") != nil || member.Close() != nil {
		t.Fatal(err)
	}
	for why, f := range map[string]first{
		"not the first":                {path: "/z", dirs: "/m"},
		"move its contents aside, or":  {path: "/z", dirs: "/a"},
		"holds only replicas":          {path: "/b/kafka", dirs: "/a"},
		"first in log.dirs":            {path: "/b/kafka", dirs: "/a", id: "of-a"},
		"belongs to the node":          {path: "/z", dirs: "/b/kafka"},
		"in use by another process":    {path: "/z", dirs: "/z"},
		"start with --replace if that": {path: "/z", dirs: "/c/kafka"},
	} {
		if _, err := start(f); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%+v: %v, want %q", f, err, why)
		}
	}
	if dirs, err := start(first{path: "/z", dirs: "/b/kafka", adopt: true}); err != nil || dirs[1].Lost != nil {
		t.Errorf("%+v %v", dirs, err)
	}
	// Builds that know only the first directory read version 1. They would lose what is in the others.
	for dirs, version := range map[string]string{"/b/kafka": "version=2\n", "": "version=1\n"} {
		if _, err := start(first{path: "/z", dirs: dirs}); err != nil {
			t.Error(err)
		}
		if meta, err := vfs.ReadFile(mem, "/z/meta.properties"); err != nil || !strings.HasPrefix(string(meta), version) {
			t.Errorf("with %q besides the first: %q %v, want %q", dirs, meta, err, version)
		}
	}
}
