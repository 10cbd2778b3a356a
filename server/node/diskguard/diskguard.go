// Package diskguard turns a hung disk into a failed one, so that it costs only its log directory.
//
// A system call on a hung disk cannot be interrupted, and its caller may hold the locks of a
// replica that another broker should take over. FS therefore runs each operation in a guarded directory on
// another goroutine. Fail abandons those operations: their callers get ErrDiskStalled, and package
// partition takes the directory offline as after any I/O error.
//
// An abandoned operation may still take effect at any time. Three invariants make that safe:
//   - It shares no memory with its caller. Reads and writes go through a private buffer.
//   - The directory accepts nothing new until every abandoned operation has returned, so a late
//     write or rename cannot overtake the recovery of the logs.
//   - Files that were open at the failure stay unusable, because their contents are unknown.
//
// FS is safe for concurrent use.
package diskguard

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// ErrDiskStalled is the error of every operation in a directory between Fail and Resume.
var ErrDiskStalled = errors.New("the disk did not respond within disk.stall.timeout.ms")

// FS guards some directories of a file system, and passes other paths through.
type FS struct {
	inner vfs.FS
	dirs  []*Dir
}

// New guards the given directories. Callers must spell their paths in the same way.
func New(inner vfs.FS, dirs []string) *FS {
	g := &FS{inner: inner}
	for _, path := range dirs {
		g.dirs = append(g.dirs, &Dir{path: filepath.Clean(path), period: make(period)})
	}
	return g
}

// Dir returns the guarded directory that contains path, or nil.
func (g *FS) Dir(path string) *Dir {
	for _, d := range g.dirs {
		if rest, ok := strings.CutPrefix(path, d.path); ok && (rest == "" || rest[0] == filepath.Separator) {
			return d
		}
	}
	return nil
}

// period is a stretch of time during which a directory is in service. Fail closes it.
type period chan struct{}

// Dir is a guarded directory.
type Dir struct {
	path    string
	closing sync.Mutex // serializes background closes, so that a hung disk blocks only one thread for them

	mu      sync.Mutex
	period  period // nil between Fail and Resume
	running int    // operations that have not returned, including abandoned ones
}

// Fail makes the pending and future operations return ErrDiskStalled.
func (d *Dir) Fail() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.period != nil {
		close(d.period)
		d.period = nil
	}
}

// Hold is Fail for an operation that began outside the guard: Resume has no effect before release.
func (d *Dir) Hold() (release func()) {
	d.addRunning(1)
	d.Fail()
	return func() { d.addRunning(-1) }
}

// Failed reports whether the directory rejects operations. It is false for a nil Dir.
func (d *Dir) Failed() bool { return d != nil && d.current() == nil }

// Resume undoes Fail, unless an abandoned operation is still running.
func (d *Dir) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.period == nil && d.running == 0 {
		d.period = make(period)
	}
}

func (d *Dir) current() period {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.period
}

func (d *Dir) addRunning(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running += n
}

// access is permission to use a path until the end of a period.
type access struct {
	dir    *Dir
	period period
	path   string
	users  sync.WaitGroup // running operations; a descriptor must outlive them
}

func (d *Dir) access(path string) *access { return &access{dir: d, period: d.current(), path: path} }

// begin counts an operation as running, unless the access's period has ended. If it returns true, end must
// follow.
func (a *access) begin() bool {
	a.dir.mu.Lock()
	defer a.dir.mu.Unlock()
	if a.period == nil || a.period != a.dir.period {
		return false
	}
	a.dir.running++
	a.users.Add(1)
	return true
}

func (a *access) end() {
	a.users.Done()
	a.dir.addRunning(-1)
}

func (a *access) diskStallError() error {
	return &fs.PathError{Op: "access", Path: a.path, Err: ErrDiskStalled}
}

// run waits for op or for the end of the period. If op succeeds after it was abandoned, its result
// goes to release, which may be nil.
func run[T any](a *access, op func() (T, error), release func(T)) (T, error) {
	var none T
	if !a.begin() {
		return none, a.diskStallError()
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result) // unbuffered, so that exactly one side owns the result
	go func() {
		defer a.end()
		value, err := op()
		select {
		case done <- result{value, err}:
		case <-a.period:
			if err == nil && release != nil {
				release(value)
			}
		}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-a.period:
		return none, a.diskStallError()
	}
}

// do is run for an operation without a result.
func (a *access) do(op func() error) error {
	_, err := run(a, func() (struct{}, error) { return struct{}{}, op() }, nil)
	return err
}

// close releases a descriptor. After a failure it does so in the background.
func (a *access) close(closeInner func() error) error {
	once := sync.OnceValue(closeInner)
	err := a.do(once)
	if errors.Is(err, ErrDiskStalled) {
		a.dir.addRunning(1)
		go func() {
			defer a.dir.addRunning(-1)
			a.users.Wait()
			a.dir.closing.Lock()
			defer a.dir.closing.Unlock()
			_ = once() // the caller already has an error
		}()
	}
	return err
}
