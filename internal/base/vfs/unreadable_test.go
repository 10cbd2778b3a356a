package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
)

// withBadBlocks returns a durable file of three and a half blocks of ones.
func withBadBlocks(t *testing.T, blocks ...int64) (*Mem, File) {
	m := NewMem(nil)
	err := WriteFileAtomic(m, "f", bytes.Repeat([]byte{1}, 7*BlockSize/2))
	for _, block := range blocks {
		err = errors.Join(err, m.SetUnreadable("f", block*BlockSize+9, true))
	}
	f, openErr := m.OpenRW("f")
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	return m, f
}

func TestReadAtStopsAtAnUnreadableBlock(t *testing.T) {
	_, f := withBadBlocks(t, 2)
	n, err := ReadAt(f, make([]byte, 3*BlockSize), 100)
	block := AsUnreadable(err)
	if n != 2*BlockSize-100 || block == nil || block.Position != 2*BlockSize || !errors.Is(err, syscall.EIO) {
		t.Errorf("%d bytes, %v", n, err)
	}
}

func TestReadAtRepeatsOnlyAFailedRead(t *testing.T) {
	for failure, overcome := range map[error]bool{
		syscall.EIO:   true,
		syscall.ENXIO: false,
		fmt.Errorf("%w: %w", ErrRewrite, syscall.EIO): false,
	} {
		m, _ := withBadBlocks(t)
		next := failure
		_, err := ReadFile(WithFaults(m, func(op Op) (err error) {
			if op.Kind == OpReadAt {
				err, next = next, nil
			}
			return err
		}), "f")
		if (err == nil) != overcome || AsUnreadable(err) != nil {
			t.Errorf("after %v: %v", failure, err)
		}
	}
}

func TestReadAroundZeroesOnlyUnreadableBlocks(t *testing.T) {
	_, f := withBadBlocks(t, 1, 3)
	p := bytes.Repeat([]byte{9}, 5*BlockSize)
	n, unreadable, err := ReadAround(f, p, 0)
	ones := bytes.Repeat([]byte{1}, BlockSize)
	want := slices.Concat(ones, make([]byte, BlockSize), ones, make([]byte, BlockSize/2))
	if !bytes.Equal(p[:n], want) || len(unreadable) != 2 || err != io.EOF {
		t.Errorf("%d bytes, %v, %v", n, unreadable, err)
	}
}

func TestUnreadableBlockLastsUntilItIsOverwritten(t *testing.T) {
	write := func(size int, at int64) func(*Mem, File) error {
		return func(_ *Mem, f File) error { _, err := f.WriteAt(make([]byte, size), at); return err }
	}
	for name, c := range map[string]struct {
		change         func(*Mem, File) error
		refused, heals bool
	}{
		"whole write":         {change: write(BlockSize, BlockSize), heals: true},
		"write of its start":  {change: write(10, BlockSize), refused: true},
		"write of its end":    {change: write(10, 2*BlockSize-10), refused: true},
		"write before it":     {change: write(BlockSize, 0)},
		"truncation":          {change: func(_ *Mem, f File) error { return errors.Join(f.Truncate(BlockSize), f.Truncate(3*BlockSize)) }, heals: true},
		"truncation within":   {change: func(_ *Mem, f File) error { return f.Truncate(BlockSize + 1) }},
		"the error that ends": {change: func(m *Mem, _ File) error { return m.SetUnreadable("f", BlockSize, false) }, heals: true},
	} {
		m, f := withBadBlocks(t, 1)
		changeErr := c.change(m, f)
		_, readErr := ReadFile(m.CrashClone(rand.New(rand.NewPCG(1, 1)), Crash{Keep: 1}), "f")
		if (changeErr != nil) != c.refused || (readErr == nil) != c.heals {
			t.Errorf("%s: %v, and then a read: %v", name, changeErr, readErr)
		}
	}
}

func TestUnreadableErrorLastsOnlyWhileItsBlockFails(t *testing.T) {
	m, _ := withBadBlocks(t, 2)
	for block, want := range map[UnreadableError]bool{
		{Path: "f", Position: 2 * BlockSize}:       true,
		{Path: "f", Position: BlockSize}:           false,
		{Path: "deleted", Position: 2 * BlockSize}: false,
	} {
		if block.Lasts(m) != want {
			t.Errorf("%+v lasts: %t", block, !want)
		}
	}
}
