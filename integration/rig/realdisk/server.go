package realdisk

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// serverName is the first argument, argv[0], of the disk server.
const serverName = "realdisk-server"

// queueDepth is the number of requests that a SATA drive accepts at once.
const queueDepth = 32

type operation int

const (
	opStatus operation = iota
	opReject
	opHoldFlushes
	opPowerOff
	opPowerOn
	opSetTiming
)

// request is one JSON value on the server's standard input. Its response is a status.
type request struct {
	Op       operation
	Disk     int
	Rule     Rule             // for opReject
	Keep     float64          // for opPowerOff
	Timing   *disktime.Device // for opSetTiming
	InMemory bool             // for opSetTiming
	Seed     uint64           // for opPowerOff
}

type status struct {
	Attached bool // a loop device has the drive open
	Rejected int
}

// IsServer reports whether Start created this process as the disk server. If so, main or TestMain
// must call Serve and then exit.
func IsServer() bool { return os.Args[0] == serverName }

// Serve presents the images named on the command line as the files 0, 1, ... of the FUSE connection
// on descriptor 3, until standard input ends. It never accesses that file system, and so never waits
// for itself.
func Serve() error {
	var files []*driveFile
	for _, image := range os.Args[1:] {
		medium, err := os.OpenFile(image, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer medium.Close()
		info, err := medium.Stat()
		if err != nil {
			return err
		}
		files = append(files, &driveFile{drive: &drive{medium: medium, size: info.Size()}})
	}
	root := &fs.Inode{}
	_, err := fs.Mount("/dev/fd/3", root, &fs.Options{
		MaxWrite: 1 << 20, DisableXAttrs: true, DisableSplice: true,
		ExtraCapabilities: fuse.CAP_ASYNC_DIO, MaxBackground: queueDepth * len(files),
		OnAdd: func(ctx context.Context) {
			for i, f := range files {
				root.AddChild(strconv.Itoa(i), root.NewPersistentInode(ctx, f, fs.StableAttr{}), false)
			}
		},
	})
	if err != nil {
		return err
	}
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r request
		if err := requests.Decode(&r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		f := files[r.Disk]
		if err := r.apply(f); err != nil {
			return err
		}
		if err := responses.Encode(status{Attached: f.opens.Load() > 0, Rejected: f.drive.rejectedWrites()}); err != nil {
			return err
		}
	}
}

func (r request) apply(f *driveFile) error {
	if timed := f.timed.Load(); timed != nil && timed.medium != f.drive && r.Op != opStatus {
		return errors.New("a benchmark's disk cannot inject faults")
	}
	switch d := f.drive; r.Op {
	case opSetTiming:
		var medium blockDevice = d
		if r.InMemory {
			medium = newCompressedImage(d.medium)
		}
		if r.Timing != nil {
			f.timed.Store(&timedDrive{medium: medium, queue: disktime.Queue{Device: *r.Timing}})
		}
	case opReject:
		d.reject(r.Rule)
	case opHoldFlushes:
		d.holdFlushes()
	case opPowerOff:
		return d.powerOff(r.Keep, rand.New(rand.NewPCG(r.Seed, 0)))
	case opPowerOn:
		d.powerOn()
	}
	return nil
}

// driveFile is the backing file of a loop device, which turns each cache flush into an fsync.
type driveFile struct {
	fs.Inode
	drive *drive
	timed atomic.Pointer[timedDrive] // serves the requests, unless it is nil
	opens atomic.Int32
}

func (f *driveFile) device() blockDevice {
	if timed := f.timed.Load(); timed != nil {
		return timed
	}
	return f.drive
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeOpener
	fs.NodeReleaser
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
} = (*driveFile)(nil)

func (f *driveFile) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Nlink, out.Size = 0o600, 1, uint64(f.drive.size)
	return fs.OK
}

// Open selects direct I/O, so that no page cache lies between the loop device and the drive. The
// library calls Release only for a handle that is not nil.
func (f *driveFile) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	f.opens.Add(1)
	return struct{}{}, fuse.FOPEN_DIRECT_IO, fs.OK
}

func (f *driveFile) Release(context.Context, fs.FileHandle) syscall.Errno {
	f.opens.Add(-1)
	return fs.OK
}

func (f *driveFile) Read(_ context.Context, _ fs.FileHandle, into []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	return fuse.ReadResultData(into), fs.ToErrno(f.device().read(into, at))
}

func (f *driveFile) Write(_ context.Context, _ fs.FileHandle, data []byte, at int64) (uint32, syscall.Errno) {
	return uint32(len(data)), fs.ToErrno(f.device().write(data, at))
}

func (f *driveFile) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	return fs.ToErrno(f.device().flush())
}
