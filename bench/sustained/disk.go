package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

const probeEvery = 20 * time.Millisecond

// probeDisk overwrites and syncs one block on a schedule until ctx ends. Like a record, a sync is
// timed from when it was due, so the two distributions can be compared.
func probeDisk(ctx context.Context, dir string, start time.Time) (syncs series, err error) {
	f, err := os.CreateTemp(dir, "probe-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	block := make([]byte, 4096)
	for due := time.Duration(0); ctx.Err() == nil; {
		time.Sleep(due - time.Since(start))
		began := time.Since(start)
		_, err := f.WriteAt(block, 0)
		if err = errors.Join(err, platform.Datasync(f)); err != nil {
			return nil, err
		}
		for ended := time.Since(start); due <= began; due += probeEvery { // one sync serves all that are overdue
			syncs = append(syncs, sample{due, ended - due})
		}
	}
	return syncs, nil
}

// evict drops the segments of a topic below dir from the page cache.
func evict(dir, topic string) error {
	syscall.Sync() // dirty pages would stay
	evicted := 0
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if !strings.HasSuffix(path, ".log") || !strings.HasPrefix(filepath.Base(filepath.Dir(path)), topic+"-") {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		platform.Evict(int(f.Fd()), 0)
		evicted++
		return f.Close()
	})
	if err == nil && evicted == 0 {
		return fmt.Errorf("found no segment of %s below %s", topic, dir)
	}
	return err
}
