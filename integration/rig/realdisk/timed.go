package realdisk

import (
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// timedDiskSize holds minutes of a benchmark's records.
const timedDiskSize = 64 << 30

// blockDevice is a drive, a compressedImage or a timedDrive.
type blockDevice interface {
	read(into []byte, at int64) error
	write(data []byte, at int64) error
	flush() error
}

// timedDrive makes another device take as long as a modelled one.
type timedDrive struct {
	medium blockDevice
	queue  disktime.Queue
}

func (d *timedDrive) read(into []byte, at int64) error {
	defer sleepUntil(d.queue.Transfer(at, int64(len(into)), false))
	return d.medium.read(into, at)
}

func (d *timedDrive) write(data []byte, at int64) error {
	defer sleepUntil(d.queue.Transfer(at, int64(len(data)), true))
	return d.medium.write(data, at)
}

func (d *timedDrive) flush() error {
	defer sleepUntil(d.queue.Flush())
	return d.medium.flush()
}

// StartTimed is Start for disks with the timing of a device.
func StartTimed(dir, fileSystem string, n int, device disktime.Device) (*Set, error) {
	return start(dir, &Set{fileSystem: fileSystem, timing: &device}, n)
}

// StartForBenchmark is StartTimed for large disks in memory, with a file system journal of a usual
// size. They do not support power cuts or rejected writes.
func StartForBenchmark(dir, fileSystem string, n int, device disktime.Device) (*Set, error) {
	return start(dir, &Set{fileSystem: fileSystem, timing: &device, benchmark: true}, n)
}
