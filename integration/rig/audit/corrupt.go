package audit

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Corrupter corrupts files at random and reports what it changed.
type Corrupter struct {
	T      testing.TB
	FS     vfs.FS
	Random *rand.Rand
	Say    func(format string, args ...any)
	Root   string // prefix omitted from reported paths
}

// Pick chooses a file that is not empty, if there is one.
func (d *Corrupter) Pick(files []string) string {
	if len(files) == 0 {
		d.T.Fatal("the node has no file to corrupt")
	}
	order := d.Random.Perm(len(files))
	for _, i := range order {
		if info, err := d.FS.Stat(files[i]); err == nil && info.Size > 0 {
			return files[i]
		}
	}
	return files[order[0]]
}

// Flip flips one bit of a file, avoiding preallocated runs of zeros.
func (d *Corrupter) Flip(name string) {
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
		d.Say("no bit changed: %s is empty", d.short(name))
		return
	}
	at := used[d.Random.IntN(len(used))]
	content[at] ^= 1 << d.Random.IntN(8)
	if err := vfs.WriteTail(d.FS, name, 0, content); err != nil {
		d.T.Fatal(err)
	}
	d.Say("flipped a bit in byte %d of %s", at, d.short(name))
}

// Tear truncates a file by up to 4,095 bytes.
func (d *Corrupter) Tear(name string) {
	content := d.read(name)
	size := len(content)
	left := max(0, size-1-d.Random.IntN(4095))
	if err := vfs.WriteTail(d.FS, name, 0, content[:left]); err != nil {
		d.T.Fatal(err)
	}
	d.Say("truncated %d bytes from %s", size-left, d.short(name))
}

func (d *Corrupter) read(name string) []byte {
	content, err := vfs.ReadFile(d.FS, name)
	if err != nil {
		d.T.Fatal(err)
	}
	return content
}

func (d *Corrupter) short(name string) string { return strings.TrimPrefix(name, d.Root) }
