package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// What happens to the disk of a node that does not run. It is promised that one disk may be damaged, not two.

// wipe has a node lose its disk. The others have a copy of everything then.
func (c *chaos) wipe(s step) {
	c.awaitCopies()
	c.cluster.Node(s.node).Kill()
}

// replace starts the node with an empty disk. The next one may be lost when it votes.
func (c *chaos) replace(s step) {
	n := c.cluster.Node(s.node)
	n.Replace()
	n.Start()
	c.awaitCopies()
}

// awaitCopies returns when any one disk may be lost.
func (c *chaos) awaitCopies() {
	for _, n := range c.running() {
		n.AwaitVoters(3)
	}
	for _, dir := range c.rotten {
		testtool.Eventually(&c.stage, harness.StartLimit, func() error { return repaired(dir) })
	}
	admin := kadm.NewClient(c.client)
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		all, err := admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		for _, t := range all {
			for _, p := range t.Partitions {
				if len(p.ISR) < 2 {
					return fmt.Errorf("%s-%d is on one disk: in sync are %v of %v", t.Topic, p.Partition, p.ISR, p.Replicas)
				}
			}
		}
		return nil
	})
}

// repaired: a replica has no damage, or has left the disk.
func repaired(dir string) error {
	found, err := log.Inspect(vfs.OS(), dir, nil)
	if _, gone := os.Stat(dir); gone != nil {
		return nil
	}
	if err == nil && len(found.Damaged) > 0 {
		return found.Damaged[0]
	}
	return err
}

// rot changes one bit of one record. The node's next scrub is due: else changed bits would gather until no copy is whole.
func (c *chaos) rot(s step) {
	n := c.cluster.Node(s.node)
	n.Kill()
	if err := os.RemoveAll(filepath.Join(n.Property("log.dirs"), "raft", "scrubbed")); err != nil {
		c.stage.Fatal(err)
	}
	segment := c.pick(c.segments(n))
	c.rotten = append(c.rotten, filepath.Dir(segment))
	c.flip(segment)
}

// rotMetadata changes one bit of the metadata log, of a snapshot, or of the vote.
func (c *chaos) rotMetadata(s step) {
	c.wipe(s)
	dir := filepath.Join(c.cluster.Node(s.node).Property("log.dirs"), "raft")
	var files []string
	for _, pattern := range []string{"wal/*.wal", "snapshots/*.snap", "vote"} {
		found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the pattern is sound
		files = append(files, found...)
	}
	c.flip(c.pick(files))
}

// tear cuts up to 4,095 bytes off the newest segment of a log.
func (c *chaos) tear(s step) {
	c.wipe(s)
	all := c.segments(c.cluster.Node(s.node))
	dir, newest := filepath.Dir(c.pick(all)), ""
	for _, segment := range all {
		if filepath.Dir(segment) == dir {
			newest = segment
		}
	}
	size := len(c.read(newest))
	left := max(0, size-1-c.random.IntN(4095))
	if err := os.Truncate(newest, int64(left)); err != nil {
		c.stage.Fatal(err)
	}
	c.note("%d bytes are cut off %s", size-left, c.short(newest))
}

// startAndMend starts a damaged node. It needs both others to learn what it has lost, so no fault comes before it is ready.
func (c *chaos) startAndMend(s step) {
	n := c.cluster.Node(s.node)
	n.Start()
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		c.nobodyEnded()
		resp, err := asker.Get("http://" + n.Admin + "/readyz?insync")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if why, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("node %d is not ready: %s", n.ID, why)
		}
		return nil
	})
}

// segments are those of the load's topics, in order.
func (c *chaos) segments(n *harness.Node) []string {
	files, _ := filepath.Glob(filepath.Join(c.replicaDir(n.ID, "verify", "*"), "*.log")) // the pattern is sound
	return files
}

// pick chooses a file that is not empty, if there is one.
func (c *chaos) pick(files []string) string {
	if len(files) == 0 {
		c.stage.Fatal("the node has no file to damage")
	}
	order := c.random.Perm(len(files))
	for _, i := range order {
		if info, err := os.Stat(files[i]); err == nil && info.Size() > 0 {
			return files[i]
		}
	}
	return files[order[0]]
}

// flip changes a bit of a file, but not of the zeros that it is filled with ahead.
func (c *chaos) flip(name string) {
	content := c.read(name)
	var used []int
	zeros := 0
	for at, b := range content {
		if zeros++; b != 0 {
			zeros = 0
		}
		if zeros <= 8 { // as in a number
			used = append(used, at)
		}
	}
	if len(used) == 0 {
		c.note("no bit changed: %s is empty", c.short(name))
		return
	}
	at := used[c.random.IntN(len(used))]
	content[at] ^= 1 << c.random.IntN(8)
	if err := os.WriteFile(name, content, 0o644); err != nil {
		c.stage.Fatal(err)
	}
	c.note("a bit of byte %d of %s is changed", at, c.short(name))
}

func (c *chaos) read(name string) []byte {
	content, err := os.ReadFile(name)
	if err != nil {
		c.stage.Fatal(err)
	}
	return content
}

func (c *chaos) short(name string) string { return strings.TrimPrefix(name, c.cluster.Dir) }
