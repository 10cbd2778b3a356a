//go:build chaos

package faultinject

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Faults holds the faults that the control file requests.
type Faults struct {
	Disk   string
	Sync   time.Duration // added to every sync
	Reject []string      // addresses that refuse connections
	Clock  time.Duration
}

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
	o := &Faults{}
	text, err := os.ReadFile(file)
	if err != nil {
		return o
	}
	for line := range strings.Lines(string(text)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), "="); key {
		case "disk":
			o.Disk = value
		case "sync":
			o.Sync, _ = time.ParseDuration(value) // an invalid value injects nothing
		case "reject":
			o.Reject = strings.Split(value, ",")
		case "clock":
			o.Clock, _ = time.ParseDuration(value) // an invalid value injects nothing
		}
	}
	return o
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
