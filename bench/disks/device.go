//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// writebackEvery is Linux's default of vm.dirty_expire_centisecs.
const writebackEvery = 30 * time.Second

// writebackIsDelayed reports whether this machine keeps dirty pages for longer, which would favor a
// system that does not sync.
func writebackIsDelayed() bool {
	text, _ := os.ReadFile("/proc/sys/vm/dirty_expire_centisecs")
	centiseconds, err := strconv.Atoi(strings.TrimSpace(string(text)))
	return err != nil || time.Duration(centiseconds)*10*time.Millisecond > writebackEvery
}

// writeBack writes the dirty pages of the directories' file systems.
func writeBack(dirs []string) error {
	var syncing errgroup.Group
	for _, dir := range dirs {
		syncing.Go(func() error { return withFile(dir, unix.Syncfs) })
	}
	return syncing.Wait()
}

// evict drops a topic's clean pages from the page cache.
func evict(dirs []string, topic string) (err error) {
	for _, dir := range dirs {
		segments, _ := filepath.Glob(filepath.Join(dir, topic+"-*", "*.log"))
		ofBarnabas, _ := filepath.Glob(filepath.Join(dir, "partitions", topic+"-*", "*.log"))
		segments = append(segments, ofBarnabas...)
		if len(segments) == 0 {
			return fmt.Errorf("%s has no segments of %s", dir, topic)
		}
		for _, name := range segments {
			err = errors.Join(err, evictFile(name))
		}
	}
	return err
}

// evictAll drops the clean pages of every file from the page cache.
func evictAll(dirs []string) (err error) {
	for _, dir := range dirs {
		err = errors.Join(err, filepath.WalkDir(dir, func(name string, entry os.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			return evictFile(name)
		}))
	}
	return err
}

func evictFile(name string) error {
	return withFile(name, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
}

func withFile(name string, use func(fd int) error) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(use(int(f.Fd())), f.Close())
}

// syncedWrite returns the median time to overwrite one block and sync it.
func syncedWrite(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, "probe-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	var times samples
	for range 21 {
		began := time.Now()
		if _, err := f.WriteAt(make([]byte, 4096), 0); err != nil {
			return 0, err
		}
		if err := unix.Fdatasync(int(f.Fd())); err != nil {
			return 0, err
		}
		times = append(times, sample{took: time.Since(began)})
	}
	return times.percentile(50), nil
}

// busyTime returns how long the device of a directory has had requests in flight.
func busyTime(dir string) (time.Duration, error) {
	var info unix.Stat_t
	if err := unix.Stat(dir, &info); err != nil {
		return 0, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	if err != nil {
		return 0, fmt.Errorf("%s is not on a block device: %w", dir, err)
	}
	const ioTicks = 9
	return time.ParseDuration(strings.Fields(string(text))[ioTicks] + "ms")
}
