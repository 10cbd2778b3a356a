package process

import (
	"fmt"
	"os"
	"time"

	"github.com/prometheus/procfs"
)

// Matching returns the processes in this network namespace whose command line matches, and that this
// user can inspect.
func Matching(matches func(args []string) bool) (found []*Process) {
	all, _ := procfs.AllProcs() // then none is known
	own, _ := os.Readlink("/proc/self/ns/net")
	for _, proc := range all {
		args, _ := proc.CmdLine() // it has ended
		if !matches(args) {
			continue
		}
		network, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", proc.PID))
		p, err := describe(proc)
		if err == nil && network == own {
			found = append(found, p)
		}
	}
	return found
}

// Runtime returns when the process started, up to two seconds early, and how many files it may open.
// Both are zero if it has ended.
func (p *Process) Runtime() (started time.Time, openFiles uint64) {
	proc, err := procfs.NewProc(p.PID)
	if err != nil {
		return time.Time{}, 0
	}
	stat, err := proc.Stat()
	if err != nil {
		return time.Time{}, 0
	}
	seconds, err := stat.StartTime()
	if err != nil {
		return time.Time{}, 0
	}
	limits, _ := proc.Limits() // it has ended
	return time.Unix(int64(seconds), 0), limits.OpenFiles
}
