package main

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// diskCounters are a block device's totals since boot, for all processes.
type diskCounters struct {
	// writes is the number of completed write requests. Linux includes the empty requests by
	// which a file system asks for a cache flush.
	writes int64
	// flushes is the number of cache flushes sent to the device. Concurrent requests share one.
	// Linux counts them for disks only, not for their partitions.
	flushes int64
	// bytes is the amount written, including file system metadata.
	bytes int64
}

// readDiskCounters returns the counters of the block device that holds dir.
func readDiskCounters(dir string) (diskCounters, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return diskCounters{}, fmt.Errorf("stat %s: %w", dir, err)
	}
	dev := uint64(st.Dev)
	stat, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(dev), unix.Minor(dev)))
	if err != nil {
		return diskCounters{}, fmt.Errorf("%s is not directly on a block device: %w", dir, err)
	}
	var fields [16]int64
	var targets []any
	for i := range fields {
		targets = append(targets, &fields[i])
	}
	if _, err := fmt.Sscan(string(stat), targets...); err != nil {
		return diskCounters{}, fmt.Errorf("block device counters need Linux 5.5 or later: %w", err)
	}
	const sectorBytes = 512 // regardless of the device's sector size
	return diskCounters{writes: fields[4], flushes: fields[15], bytes: fields[6] * sectorBytes}, nil
}
