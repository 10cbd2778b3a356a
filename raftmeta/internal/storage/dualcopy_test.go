package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Corruption of one copy is repaired, and corruption of both is detected.
func TestDualCopySurvivesAnyByte(t *testing.T) {
	name := filepath.Join(t.TempDir(), "twin")
	tw, _, err := openDualCopy(vfs.OS(), name, []byte("first"))
	must(t, err)
	for _, v := range []string{"second", "third"} {
		must(t, tw.write([]byte(v), true))
	}
	must(t, tw.close())
	sound, err := os.ReadFile(name)
	must(t, err)
	read := func(b []byte) (string, error) {
		must(t, os.WriteFile(name, b, 0o600))
		tw, v, err := openDualCopy(vfs.OS(), name, nil)
		if tw != nil {
			must(t, tw.close())
		}
		return string(v), err
	}
	size := copyHeaderSize + len("third")
	for _, at := range []int{0, copyCapacity} {
		for i := range size {
			b := bytes.Clone(sound)
			b[at+i] ^= 1 << (i % 8)
			if v, err := read(b); v != "third" || err != nil {
				t.Fatalf("byte %d changed: %q, %v", at+i, v, err)
			}
		}
	}
	if v, err := read(sound[:copyCapacity+3]); v != "third" || err != nil {
		t.Errorf("cut: %q, %v", v, err)
	}
	b := bytes.Clone(sound)
	b[5], b[copyCapacity+5] = b[5]^1, b[copyCapacity+5]^1
	if _, err := read(b); !errors.Is(err, errBothCopiesCorrupt) {
		t.Errorf("both copies changed: %v", err)
	}
}

// A power cut before the first sync leaves a readable value.
func TestPowerCutSparesNewDualCopy(t *testing.T) {
	for seed := range uint64(500) {
		m := vfs.NewMem(nil)
		tw, _, err := openDualCopy(m, "/twin", nil)
		must(t, err)
		for n := range byte(3) {
			must(t, tw.write(bytes.Repeat([]byte{n}, 16), false))
		}
		if _, _, err := openDualCopy(m.CrashClone(rand.New(rand.NewPCG(seed, 1)), vfs.Crash{Keep: 0.5, Torn: true}), "/twin", nil); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// A power cut leaves the previous or the new value, never an older one.
func TestDualCopyPowerCut(t *testing.T) {
	rng := rand.New(rand.NewPCG(testtool.Seed(t), 1))
	for range 300 {
		m := vfs.NewMem(time.Now)
		tw, _, err := openDualCopy(m, "/twin", []byte("0"))
		must(t, err)
		synced, last := 0, rng.IntN(6)
		for i := 1; i <= last; i++ {
			must(t, tw.write([]byte(strconv.Itoa(i)), true))
			synced = i
		}
		// The next write is under way: its first copy is not synced.
		b := encodeCopy(tw.seq+1, []byte(strconv.Itoa(last+1)))
		_, err = tw.f.WriteAt(b, int64(tw.seq+1)%2*copyCapacity)
		must(t, err)
		_, v, err := openDualCopy(m.CrashClone(rng, vfs.Crash{Keep: rng.Float64()}), "/twin", nil)
		must(t, err)
		if got, _ := strconv.Atoi(string(v)); got < synced {
			t.Fatalf("%q after %d was synced", v, synced)
		}
	}
}

// A committed segment list is durable in both copies.
func TestSegmentsOutliveAPowerCutAndAByte(t *testing.T) {
	for _, at := range []int64{0, copyCapacity} {
		disk := vfs.NewMem(nil)
		m := &walMeta{fs: vfs.WithHeldWrites(disk, nil)}
		st, err := m.Load(".")
		must(t, err)
		st.NextSegmentID = 7
		must(t, m.CommitState(st))
		f, err := disk.OpenRW(walSegmentsFile)
		must(t, err)
		_, err = f.WriteAt([]byte{0xff}, at+copyHeaderSize)
		must(t, err)
		if st, err = (&walMeta{fs: disk}).Load("."); err != nil || st.NextSegmentID != 7 {
			t.Errorf("the copy at %d is damaged: %+v, %v", at, st, err)
		}
	}
}
