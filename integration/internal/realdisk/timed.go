package realdisk

import (
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// timedDiskSize holds minutes of a benchmark's records.
const timedDiskSize = 64 << 30

// blockDevice is a drive or a timedDrive.
type blockDevice interface {
	read(into []byte, at int64) error
	write(data []byte, at int64) error
	flush() error
}

// timedDrive takes as long as a modelled device. It has no write cache and no faults.
type timedDrive struct {
	medium *compressedImage
	queue  disktime.Queue
}

func (d *timedDrive) read(into []byte, at int64) error {
	defer sleepUntil(d.queue.Transfer(at, int64(len(into)), false))
	return d.medium.read(into, at)
}

func (d *timedDrive) write(data []byte, at int64) error {
	defer sleepUntil(d.queue.Transfer(at, int64(len(data)), true))
	d.medium.write(data, at)
	return nil
}

func (d *timedDrive) flush() error {
	sleepUntil(d.queue.Flush())
	return nil
}

// StartTimed is Start for disks with the timing of a device, and with a file system journal of
// a usual size. They do not support power cuts or rejected writes.
func StartTimed(dir, fileSystem string, n int, device disktime.Device) (*Set, error) {
	return start(dir, &Set{fileSystem: fileSystem, timing: &device}, n)
}
