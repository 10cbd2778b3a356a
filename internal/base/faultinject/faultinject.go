package faultinject

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

const pollInterval = 20 * time.Millisecond

// current is nil unless Watch was called.
var current atomic.Pointer[Faults]

// Watch injects the faults of a control file for the rest of the process's life.
func Watch(file string) {
	current.Store(read(file))
	go func() {
		for range time.Tick(pollInterval) {
			current.Store(read(file))
		}
	}()
}

func read(file string) *Faults {
	text, _ := os.ReadFile(file) // a missing file injects nothing
	return new(Parse(string(text)))
}

// Now returns the faults currently in effect.
func Now() Faults {
	if faults := current.Load(); faults != nil {
		return *faults
	}
	return Faults{}
}

// Skew adds the injected clock skew to a reading of the wall clock.
func Skew(t time.Time) time.Time {
	if faults := current.Load(); faults != nil {
		return t.Add(faults.Clock)
	}
	return t
}

// Control is a net.Dialer.Control that refuses connections as a firewall's REJECT rule does.
func Control(_, address string, _ syscall.RawConn) error {
	if slices.Contains(Now().Reject, address) {
		return syscall.ECONNREFUSED
	}
	return nil
}
