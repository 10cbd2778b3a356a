package main

import (
	"crypto/rand"
	"errors"
	"os"
	"syscall"
	"time"
)

// diskRate measures the bytes per second of synced 1 MiB appends to as many files as the workloads have replicas.
func diskRate(dir string, length time.Duration) (float64, error) {
	files := make([]*os.File, 6*nodes)
	for i := range files {
		f, err := os.CreateTemp(dir, "disk-")
		if err != nil {
			return 0, err
		}
		defer os.Remove(f.Name())
		defer f.Close()
		files[i] = f
	}
	block := randomBytes(1 << 20)
	syscall.Sync()
	start := time.Now()
	writes, err := closedLoop(len(files), length, func(i, _ int) error {
		_, err := files[i].Write(block)
		return errors.Join(err, files[i].Sync())
	})
	return float64(len(writes)*len(block)) / time.Since(start).Seconds(), err
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}
