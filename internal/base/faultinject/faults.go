package faultinject

import (
	"path/filepath"
	"strings"
	"time"
)

// Faults holds the faults of one node.
type Faults struct {
	Disk   string
	Sync   time.Duration // added to every sync
	Dir    string        // unless empty, Disk and Sync affect only this directory
	Reject []string      // addresses that refuse connections
	Clock  time.Duration
}

// Parse reads the text of a control file.
func Parse(text string) (f Faults) {
	for line := range strings.Lines(text) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), "="); key {
		case "disk":
			f.Disk = value
		case "sync":
			f.Sync, _ = time.ParseDuration(value) // an invalid value injects nothing
		case "dir":
			f.Dir = value
		case "reject":
			f.Reject = strings.Split(value, ",")
		case "clock":
			f.Clock, _ = time.ParseDuration(value) // an invalid value injects nothing
		}
	}
	return f
}

// At returns the faults that affect a file.
func (f Faults) At(path string) Faults {
	if f.Dir != "" && path != f.Dir && !strings.HasPrefix(path, f.Dir+string(filepath.Separator)) {
		f.Disk, f.Sync = "", 0
	}
	return f
}
