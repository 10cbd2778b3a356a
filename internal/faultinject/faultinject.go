//go:build chaos

package faultinject

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

const pollInterval = 20 * time.Millisecond

// File is the path of the control file, or "" if there is none.
var File = os.Getenv("BARNABAS_STRIKE")

var current atomic.Pointer[Faults]

func init() {
	current.Store(&Faults{})
	if File == "" {
		return
	}
	current.Store(read(File)) // before anything else runs
	go func() {
		for range time.Tick(pollInterval) {
			current.Store(read(File))
		}
	}()
}

func read(file string) *Faults {
	text, _ := os.ReadFile(file) // a missing file injects nothing
	return new(Parse(string(text)))
}

// Now returns the faults currently in effect.
func Now() Faults { return *current.Load() }

// Control is a net.Dialer.Control that refuses connections as a firewall's REJECT rule does.
func Control(_, address string, _ syscall.RawConn) error {
	if slices.Contains(Now().Reject, address) {
		return syscall.ECONNREFUSED
	}
	return nil
}
