// Package process finds the local processes that own a port or a file lock, and controls them. It
// works only on Linux, and sees other users' processes only as root.
package process

import "errors"

// ErrNone reports that no such process is running.
var ErrNone = errors.New("no process")

// Process identifies one run of a program. It can be stored, and never matches a later process with
// the same PID.
type Process struct {
	PID     int
	Boot    string // the kernel's boot ID
	Started uint64 // in clock ticks since the boot
	Command
}

// Command is what it takes to start a program.
type Command struct {
	Path     string
	Args     []string // including the program's name
	Env      []string
	Dir      string
	UID, GID uint32
}

// Sockets are duplicates of another process's listening sockets. Their ports stay open, with the
// connections that wait there, when that process ends.
type Sockets []int
