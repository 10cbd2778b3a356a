// Package usage reads the CPU and memory use of processes from /proc. Linux only.
package usage

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// ticksPerSecond is USER_HZ, which is 100 on every Linux that Go runs on.
const ticksPerSecond = 100

// CPU returns the total CPU time of the processes.
func CPU(pids []int) (total time.Duration, err error) {
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, fmt.Errorf("process %d has ended: %w", pid, err)
		}
		_, rest, _ := strings.Cut(string(b), ") ") // the name may hold spaces
		f := strings.Fields(rest)
		for _, ticks := range f[11:13] { // utime, stime
			n, err := strconv.ParseInt(ticks, 10, 64)
			if err != nil {
				return 0, err
			}
			total += time.Duration(n) * time.Second / ticksPerSecond
		}
	}
	return total, nil
}

// Resident returns the total resident memory of the processes, in bytes.
func Resident(pids []int) (int64, error) { return memory(pids, "VmRSS:") }

// Peak returns the sum of the processes' peak resident memory, in bytes.
func Peak(pids []int) (int64, error) { return memory(pids, "VmHWM:") }

func memory(pids []int, field string) (total int64, err error) {
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, fmt.Errorf("process %d has ended: %w", pid, err)
		}
		_, rest, _ := strings.Cut(string(b), field)
		var kb int64
		if _, err := fmt.Sscan(rest, &kb); err != nil {
			return 0, fmt.Errorf("process %d has ended: %s %w", pid, field, err)
		}
		total += kb << 10
	}
	return total, nil
}

// BytesRead returns what the processes have read from files and sockets, including the page cache. It
// omits mapped files.
func BytesRead(pids []int) (total int64, err error) {
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		var bytes int64
		if err == nil {
			_, err = fmt.Sscanf(string(b), "rchar: %d", &bytes)
		}
		if err != nil {
			return 0, fmt.Errorf("I/O counters of process %d: %w", pid, err)
		}
		total += bytes
	}
	return total, nil
}

// OpenFiles returns the total number of the processes' descriptors.
func OpenFiles(pids []int) (total int64, err error) {
	for _, pid := range pids {
		descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		if err != nil {
			return 0, fmt.Errorf("process %d has ended: %w", pid, err)
		}
		total += int64(len(descriptors))
	}
	return total, nil
}
