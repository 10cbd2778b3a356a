package vfs

import (
	"errors"
	"maps"
	"sync"
)

// Deferred is a file system whose syncs take effect at the next Flush. It is for bulk work that is
// repeated after a crash: until Flush returns, a power loss may keep any part of the changes.
// Directories must not be renamed through it.
type Deferred struct {
	FS
	volume Volume // nil if each file must be synced

	flushing sync.Mutex
	failed   error // of a Flush; guarded by flushing
	mu       sync.Mutex
	pending  map[string]bool // by path; true for a directory
}

// DeferSyncs wraps fsys for files on the volume of dir. Close the result.
func DeferSyncs(fsys FS, dir string) (*Deferred, error) {
	d := &Deferred{FS: fsys, pending: map[string]bool{}}
	volume, err := OpenVolume(fsys, dir)
	if err == nil {
		d.volume = volume
	} else if !errors.Is(err, ErrNoVolume) {
		return nil, err
	}
	return d, nil
}

// Close does not flush.
func (d *Deferred) Close() error {
	if d.volume == nil {
		return nil
	}
	return d.volume.Close()
}

type deferredFile struct {
	File
	fs *Deferred
}

func (f deferredFile) Sync() error { return f.fs.postpone(f.Name(), false) }

func (d *Deferred) postpone(name string, isDir bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[name] = isDir
	return nil
}

func (d *Deferred) wrap(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return deferredFile{f, d}, nil
}

// Create implements FS.
func (d *Deferred) Create(name string) (File, error) { return d.wrap(d.FS.Create(name)) }

// Open implements FS.
func (d *Deferred) Open(name string) (File, error) { return d.wrap(d.FS.Open(name)) }

// OpenRW implements FS.
func (d *Deferred) OpenRW(name string) (File, error) { return d.wrap(d.FS.OpenRW(name)) }

// SyncDir implements FS.
func (d *Deferred) SyncDir(name string) error { return d.postpone(name, true) }

// Rename implements FS.
func (d *Deferred) Rename(oldname, newname string) error {
	if err := d.FS.Rename(oldname, newname); err != nil {
		return err
	}
	return d.postpone(newname, false)
}

// concurrentSyncs lets the file system combine journal commits.
const concurrentSyncs = 32

// Flush performs the syncs requested so far, with one system call where the file system allows it.
// After a failure every Flush fails, because the lost syncs may have been another caller's.
func (d *Deferred) Flush() error { return d.flushWith(d.volume) }

// FlushEach is Flush with a system call for each file and directory. It writes nothing else on the volume.
func (d *Deferred) FlushEach() error { return d.flushWith(nil) }

func (d *Deferred) flushWith(volume Volume) error {
	d.flushing.Lock()
	defer d.flushing.Unlock()
	if d.failed == nil {
		d.failed = d.flush(volume)
	}
	return d.failed
}

// flush syncs the volume or, if that is nil, each pending path. A path that has been removed or renamed needs
// no sync: Rename has added the new name.
func (d *Deferred) flush(volume Volume) error {
	d.mu.Lock()
	pending := maps.Clone(d.pending)
	clear(d.pending)
	d.mu.Unlock()
	if volume != nil && len(pending) > 0 {
		return volume.Sync()
	}
	names, errs := make(chan string), make([]error, concurrentSyncs)
	var workers sync.WaitGroup
	for i := range errs {
		workers.Go(func() {
			for name := range names {
				if err := d.sync(name, pending[name]); err != nil && !errors.Is(err, ErrNotExist) {
					errs[i] = err
				}
			}
		})
	}
	for name := range pending {
		names <- name
	}
	close(names)
	workers.Wait()
	return errors.Join(errs...)
}

func (d *Deferred) sync(name string, isDir bool) error {
	if isDir {
		return d.FS.SyncDir(name)
	}
	f, err := d.FS.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
