package main

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// stolen returns the time per core for which the hypervisor has withheld this machine's CPUs.
func stolen() (time.Duration, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	const tick = 10 * time.Millisecond // USER_HZ
	var other, steal int64
	_, err = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &other, &other, &other, &other, &other, &other, &other, &steal)
	return time.Duration(steal) * tick / time.Duration(runtime.NumCPU()), err
}
