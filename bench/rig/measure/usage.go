package measure

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file reads the CPU and memory use of processes. Linux only.

// CPU returns the total CPU time of the processes. It reads their CPU clocks, because /proc rounds to 10 ms.
func CPU(pids []int) (total time.Duration, err error) {
	for _, pid := range pids {
		const scheduled = 2 // the kind of clock that clock_getcpuclockid(3) returns
		var used unix.Timespec
		err := unix.ClockGettime(int32(^pid<<3|scheduled), &used)
		if err != nil {
			return 0, fmt.Errorf("process %d has ended: %w", pid, err)
		}
		total += time.Duration(used.Nano())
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
