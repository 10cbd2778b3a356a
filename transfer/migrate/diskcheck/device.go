// Package diskcheck predicts whether a disk that serves Kafka also keeps up with synced writes.
// MeasureDevice times the disk, Scan finds Kafka's load, and Predict compares them.
package diskcheck

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Device is what a disk can do beside its present load.
type Device struct {
	Overwrite      time.Duration // to overwrite a block and sync it, as a journal commit does
	Append         time.Duration // to append a block and sync it, as the metadata log does
	PerSegment     time.Duration // the share of one file in a concurrent sync of several, as in a rotation of the journal
	BytesPerSecond float64       // of large writes
}

const (
	probeFiles = 8
	blockBytes = 4096
	chunkBytes = 4 << 20
	// ProbeBytes is the space that MeasureDevice needs.
	ProbeBytes = probeFiles * (chunkBytes + 16*blockBytes)
)

// probe times writes to scratch files. After the first error it does nothing.
type probe struct {
	files []vfs.File
	data  []byte
	err   error
}

// MeasureDevice writes ProbeBytes to files in dir, which it creates and removes. It leaves the disk
// idle for half of the time, and syncs only its own files.
func MeasureDevice(ctx context.Context, fsys vfs.FS, dir string) (d Device, err error) {
	if err := fsys.MkdirAll(dir); err != nil {
		return d, err
	}
	defer func() { err = errors.Join(err, vfs.RemoveAll(fsys, dir)) }()
	p := probe{data: make([]byte, chunkBytes)}
	_, _ = rand.Read(p.data) // never fails; zeros could be compressed
	for i := range probeFiles {
		f, err := fsys.Create(filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return d, err
		}
		defer f.Close()
		p.files = append(p.files, f)
	}
	chunk := p.median(ctx, func(i int) error { return p.write(i, 0, chunkBytes) })
	d.Overwrite = p.median(ctx, func(i int) error { return p.write(i, 0, blockBytes) })
	d.Append = p.median(ctx, func(i int) error { return p.write(i, chunkBytes, blockBytes) })
	d.PerSegment = p.median(ctx, func(round int) error {
		return parallel.For(ctx, probeFiles, probeFiles, func(_ context.Context, i int) error {
			return p.write(i, chunkBytes+(round+1)*blockBytes, blockBytes)
		})
	}) / probeFiles
	// A large write also pays for one sync, which is deducted. The lower bounds guard against noisy samples.
	transfer := max(chunk-d.Append, chunk/4, time.Microsecond)
	d.BytesPerSecond = chunkBytes / transfer.Seconds()
	return d, p.err
}

func (p *probe) write(file, position, size int) error {
	if _, err := p.files[file].WriteAt(p.data[:size], int64(position)); err != nil {
		return err
	}
	return p.files[file].Sync()
}

// median runs an operation probeFiles times.
func (p *probe) median(ctx context.Context, operation func(i int) error) time.Duration {
	times := make([]time.Duration, probeFiles)
	for i := 0; i < probeFiles && p.err == nil; i++ {
		began := time.Now()
		p.err = errors.Join(operation(i), ctx.Err())
		times[i] = time.Since(began)
		clock.Sleep(ctx, times[i])
	}
	slices.Sort(times)
	return times[(probeFiles-1)/2]
}
