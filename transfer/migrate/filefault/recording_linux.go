package filefault

import (
	"maps"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// recording follows the file operations below root while Fault.During runs the function under test. The monitor
// passes it each intercepted system call, as a value of type call, and holds monitor.mu meanwhile.
//
// An operation identifies a system call across runs, by its kind, its path and its ordinal among those with the
// same kind and path. A step is an operation with its stack frames. Plan.targets uses the frames to select
// operations that cover the tested package's call sites, and step.tolerance to recognize other components' reads.
// Fault.requireSynced uses unsynced to report the changes that the function has not made durable.
type recording struct {
	root      string
	target    operation // the one to fail; zero in the run without a fault
	transient bool      // only the target fails, and not the later operations of its name

	trace    []step          // only without a target
	counts   map[string]int  // by the name of an operation
	unsynced map[string]bool // files and directories, relative to root
	injected bool            // the target was reached and has failed
}

func newRecording(root string, target operation, transient bool) *recording {
	return &recording{root: root, target: target, transient: transient, counts: map[string]int{}, unsynced: map[string]bool{}}
}

// note records a system call that is about to run, and reports whether it must fail instead.
func (r *recording) note(c call) (fails bool) {
	path, isInside := strings.CutPrefix(c.path, r.root+"/")
	if !isInside {
		return false
	}
	name := c.kind + " " + path
	r.counts[name]++
	o := operation{name, r.counts[name]}
	if r.target == (operation{}) {
		r.trace = append(r.trace, step{o, waitingFrames()})
	}
	if o == r.target {
		r.injected = true
		return true
	}
	repeatsFailure := r.injected && name == r.target.name
	if repeatsFailure && !r.transient {
		return true
	}
	r.noteChange(c, path)
	return false
}

// noteChange assumes that a system call succeeds if its path exists, or is absent, as it requires.
func (r *recording) noteChange(c call, path string) {
	newPath := strings.TrimPrefix(c.newPath, r.root+"/")
	switch c.kind {
	case "write", "truncate":
		r.unsynced[path] = true
	case "create", "mkdir":
		if !exists(c.path) {
			r.unsynced[filepath.Dir(path)] = true
		}
	case "link":
		if exists(c.path) {
			r.unsynced[filepath.Dir(newPath)] = true
		}
	case "rename":
		if exists(c.path) {
			r.noteRename(path, newPath)
		}
	case "remove":
		if exists(c.path) {
			delete(r.unsynced, path)
			r.unsynced[filepath.Dir(path)] = true
		}
	case "sync":
		delete(r.unsynced, path)
		if c.wholeDisk {
			clear(r.unsynced)
		}
	}
}

func (r *recording) noteRename(from, to string) {
	for path := range maps.Clone(r.unsynced) {
		rest, hasMoved := strings.CutPrefix(path+"/", from+"/")
		if hasMoved {
			delete(r.unsynced, path)
			r.unsynced[filepath.Join(to, rest)] = true
		}
	}
	r.unsynced[filepath.Dir(from)] = true
	r.unsynced[filepath.Dir(to)] = true
}

// waitingFrames returns the positions on the stacks of the goroutines that are in a system call.
func waitingFrames() (frames []string) {
	buffer := make([]byte, 1<<16)
	dump := string(buffer[:runtime.Stack(buffer, true)])
	for goroutine := range strings.SplitSeq(dump, "\n\n") {
		header, stack, _ := strings.Cut(goroutine, "\n")
		if !strings.Contains(header, "[syscall") {
			continue
		}
		for line := range strings.Lines(stack) {
			position, isPosition := strings.CutPrefix(line, "\t")
			if isPosition {
				frames = append(frames, position)
			}
		}
	}
	return frames
}

// exists uses a system call that the filter does not intercept.
func exists(path string) bool { return unix.Access(path, unix.F_OK) == nil }
