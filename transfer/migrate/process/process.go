// Package process finds the local processes that own a port or a file lock, and controls them. It
// works only on Linux, and sees other users' processes only as root.
package process

import "errors"

// ErrNone reports that no such process is running.
var ErrNone = errors.New("no process")

// ErrNoHandover reports that another process's sockets are out of reach. That takes Linux 5.6, and the
// permission to trace the process.
var ErrNoHandover = errors.New("sockets cannot be handed over")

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
	Groups   []int    // supplementary; nil means those of the user's account
	Umask    *int     // nil keeps the caller's; Linux reveals it since 4.7
	Rlimits  []Rlimit // by the number of the resource
}

// Rlimit is a limit of setrlimit(2).
type Rlimit struct{ Soft, Hard uint64 }

// Sockets are duplicates of another process's listening sockets. Their ports stay open, with the
// connections that wait there, when that process ends.
type Sockets []int
