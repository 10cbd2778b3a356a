// Package filecache caches a value that is loaded from files, and reloads it when they change. A
// failed reload keeps the previous value and is retried.
//
// Files holds one such value and is safe for concurrent use. It checks for changes on access, at
// most once per CheckInterval. Failures lists the failed reloads of the process.
package filecache

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// CheckInterval is the minimum interval between checks for changes, and between retries of a failed reload.
const CheckInterval = time.Second

// remindEvery is how often a reload that keeps failing in the same way is logged.
const remindEvery = 5 * time.Minute

// Files is a set of files that are loaded together. It is safe for concurrent use.
type Files[T any] struct {
	names []string
	read  func(old T, now time.Time) (T, error)
	log   *slog.Logger
	what  string

	// mu guards the fields below, and is held during a reload. states describes the files from which value
	// was loaded. looked is the time of the last check, and logged that of the last error message.
	mu             sync.Mutex
	value          T
	states         []os.FileInfo
	failure        error // of the last reload
	looked, logged time.Time
}

// watched maps a description of each set of files in this process to its check method.
var watched sync.Map

// New starts with a value that was just loaded. read is given the previous value. what names the
// files in messages, such as "keytab". Empty names are skipped.
func New[T any](value T, what string, names []string, log *slog.Logger, read func(old T, now time.Time) (T, error)) *Files[T] {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	f := &Files[T]{names: names, read: read, log: log, what: what, value: value, states: states(names), looked: time.Now()}
	watched.Store(what+" in "+strings.Join(names, " and "), f.check)
	return f
}

// Failures describes every set of files in this process that has changed and cannot be reloaded.
func Failures() (out []string) {
	for files, check := range watched.Range {
		if err := check.(func(time.Time) error)(time.Now()); err != nil {
			out = append(out, fmt.Sprintf("cannot reload the %s: %v. The previous version is still in use; fix the files before the next restart", files, err))
		}
	}
	slices.Sort(out)
	return out
}

func states(names []string) (out []os.FileInfo) {
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			out = append(out, info)
		}
	}
	return out
}

func unchanged(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// At returns the newest value that could be loaded.
func (f *Files[T]) At(now time.Time) T {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh(now)
	return f.value
}

func (f *Files[T]) check(now time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh(now)
	return f.failure
}

// refresh reloads the value if the files have changed or the last reload failed. The caller holds f.mu.
func (f *Files[T]) refresh(now time.Time) {
	if now.Sub(f.looked) < CheckInterval {
		return
	}
	f.looked = now
	found := states(f.names)
	if f.failure == nil && slices.EqualFunc(found, f.states, unchanged) {
		return
	}
	next, err := f.read(f.value, now)
	switch {
	case err == nil:
		f.log.Info("reloaded the "+f.what, "files", f.names)
		f.value, f.states = next, found
	case f.failure == nil || f.failure.Error() != err.Error() || now.Sub(f.logged) >= remindEvery:
		f.log.Error("the new "+f.what+" cannot be used; keeping the previous version and retrying", "files", f.names, "error", err)
		f.logged = now
	}
	f.failure = err
}
