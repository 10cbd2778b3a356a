package datadir

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestIdentitySurvivesARestart(t *testing.T) {
	fs := vfs.NewMem(time.Now)
	d, err := Open(fs, "/data", Identity{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(fs, "/data", Identity{}); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Fatalf("opening a locked directory: %v", err)
	}
	if err := d.SetClusterID("cluster-1"); err != nil {
		t.Fatal(err)
	}
	crashed := fs.CrashClone(rand.New(rand.NewPCG(1, 2)), vfs.Crash{})
	again, err := Open(crashed, "/data", Identity{})
	if err != nil || again.Identity != d.Identity {
		t.Fatalf("%+v %v, want %+v", again, err, d.Identity)
	}
}

// If either identity file is missing, truncated or corrupt, Open repairs it from the other.
func TestIdentitySurvivesCorruption(t *testing.T) {
	files := []string{"/data/meta.properties", "/data/meta.properties.copy"}
	intact := vfs.NewMem(time.Now)
	d, err := Open(intact, "/data", Identity{})
	if err == nil {
		err = errors.Join(d.SetClusterID("cluster-1"), d.SetUnsynced(true))
	}
	if err != nil {
		t.Fatal(err)
	}
	text, err := vfs.ReadFile(intact, files[0])
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		for at := -1; at < len(text); at++ {
			for _, truncate := range []bool{false, true} {
				fs := intact.CrashClone(rand.New(rand.NewPCG(1, 2)), vfs.Crash{})
				damaged := slices.Clone(text)
				if at < 0 {
					err = fs.Remove(file)
				} else if damaged[at] ^= 1; truncate {
					err = vfs.WriteFileAtomic(fs, file, text[:at])
				} else {
					err = vfs.WriteFileAtomic(fs, file, damaged)
				}
				if err != nil {
					t.Fatal(err)
				}
				again, err := Open(fs, "/data", Identity{})
				if err != nil || again.Identity != d.Identity {
					t.Fatalf("%s corrupted at %d (truncated: %t): %+v %v, want %+v", file, at, truncate, again, err, d.Identity)
				}
				for _, f := range files {
					if got, err := vfs.ReadFile(fs, f); err != nil || !bytes.Equal(got, text) {
						t.Fatalf("%s corrupted at %d (truncated: %t): then %s has %q %v", file, at, truncate, f, got, err)
					}
				}
			}
		}
	}
}

// After a crash with flush.on.ack=false, KeepsLog stays false until the node has registered again.
func TestUnsyncedAcksAreRemembered(t *testing.T) {
	fs := vfs.NewMem(time.Now)
	for i, run := range []struct{ unsynced, registers, stops, keeps bool }{
		{unsynced: false, registers: true, keeps: true},
		{unsynced: true, registers: true, stops: true, keeps: true},
		{unsynced: true, registers: true, keeps: true},
		{unsynced: false, keeps: false},
		{unsynced: false, registers: true, keeps: false},
		{unsynced: false, keeps: true},
	} {
		d, err := Open(fs, "/data", Identity{})
		if err != nil {
			t.Fatal(err)
		}
		if d.KeepsLog != run.keeps {
			t.Fatalf("run %d: keeps its log: %t, want %t", i, d.KeepsLog, run.keeps)
		}
		if run.unsynced {
			err = d.SetUnsynced(true)
		}
		if err == nil && run.registers {
			err = d.MarkRegistered(run.unsynced)
		}
		if err == nil && run.stops {
			err = d.SetUnsynced(false)
		}
		if err != nil {
			t.Fatal(err)
		}
		fs = fs.CrashClone(rand.New(rand.NewPCG(1, 2)), vfs.Crash{})
	}
}

func TestIdentityRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  Identity
		err   string
	}{
		"another node":    {map[string]string{"meta.properties": "version=1\ndirectory.id=a\n"}, Identity{Directory: "b"}, "another node"},
		"another cluster": {map[string]string{"meta.properties": "version=1\ndirectory.id=a\ncluster.id=x\n"}, Identity{ClusterID: "y"}, "belongs to cluster x"},
		"kafka's":         {map[string]string{"meta.properties": "version=1\nnode.id=1\ndirectory.id=a\n"}, Identity{}, "Apache Kafka"},
		"kafka 1.1's": {
			map[string]string{"meta.properties": "#Thu Dec 17 09:00:00 UTC 2026\nversion=0\nbroker.id=0\n"},
			Identity{},
			"Apache Kafka: adopt it with `barnabas migrate`, or set log.dirs to another directory",
		},
		"damaged":      {map[string]string{"meta.properties": "version=1\n"}, Identity{}, "corrupt"},
		"both damaged": {map[string]string{"meta.properties": "version=1\ndirectory.id=a\nchecksum=00000000\n", "meta.properties.copy": "x"}, Identity{}, "corrupt"},
		"newer":        {map[string]string{"meta.properties": "version=3\ndirectory.id=a\n"}, Identity{}, "version"},
		"not empty":    {map[string]string{"t-0": ""}, Identity{}, "not empty"},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem(time.Now)
			if err := vfs.EnsureDir(fs, "/data"); err != nil {
				t.Fatal(err)
			}
			for n, text := range c.files {
				if err := vfs.WriteFileAtomic(fs, "/data/"+n, []byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := Open(fs, "/data", c.want); err == nil || !strings.Contains(err.Error(), c.err) {
				t.Fatalf("got %v, want %q", err, c.err)
			}
			if _, err := fs.Lock("/data/.lock"); err != nil {
				t.Fatalf("the lock was not released: %v", err)
			}
		})
	}
}
