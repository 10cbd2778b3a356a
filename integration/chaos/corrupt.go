package main

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/verify"
)

// corrupter corrupts files at random and reports what it changed.
type corrupter struct {
	t      testing.TB
	random *rand.Rand
	screen *verify.Screen
	root   string // prefix omitted from reported paths
}

// pick chooses a file that is not empty, if there is one.
func (d *corrupter) pick(files []string) string {
	if len(files) == 0 {
		d.t.Fatal("the node has no file to corrupt")
	}
	order := d.random.Perm(len(files))
	for _, i := range order {
		if info, err := os.Stat(files[i]); err == nil && info.Size() > 0 {
			return files[i]
		}
	}
	return files[order[0]]
}

// flip flips one bit of a file, avoiding preallocated runs of zeros.
func (d *corrupter) flip(name string) {
	content := d.read(name)
	var used []int
	zeros := 0
	for at, b := range content {
		if zeros++; b != 0 {
			zeros = 0
		}
		if zeros <= 8 { // a short run may be part of an integer
			used = append(used, at)
		}
	}
	if len(used) == 0 {
		d.screen.Say("no bit changed: %s is empty", d.short(name))
		return
	}
	at := used[d.random.IntN(len(used))]
	content[at] ^= 1 << d.random.IntN(8)
	if err := os.WriteFile(name, content, 0o644); err != nil {
		d.t.Fatal(err)
	}
	d.screen.Say("flipped a bit in byte %d of %s", at, d.short(name))
}

// tear truncates a file by up to 4,095 bytes.
func (d *corrupter) tear(name string) {
	size := len(d.read(name))
	left := max(0, size-1-d.random.IntN(4095))
	if err := os.Truncate(name, int64(left)); err != nil {
		d.t.Fatal(err)
	}
	d.screen.Say("truncated %d bytes from %s", size-left, d.short(name))
}

func (d *corrupter) read(name string) []byte {
	content, err := os.ReadFile(name)
	if err != nil {
		d.t.Fatal(err)
	}
	return content
}

func (d *corrupter) short(name string) string { return strings.TrimPrefix(name, d.root) }
