package logdir

import (
	"fmt"
	"sync/atomic"
)

// Progress counts the logs that were to be opened since the broker started. It is safe for concurrent use.
type Progress struct{ planned, opened atomic.Int64 }

// Plan records that further logs are to be opened.
func (p *Progress) Plan(logs int) { p.planned.Add(int64(logs)) }

// Opened records an attempt to open a planned log.
func (p *Progress) Opened() { p.opened.Add(1) }

// DescribeProgress says how far the directories and their logs have been opened, or returns "" if nothing
// is under way. It does not access the disk.
func (s *Set) DescribeProgress() string {
	for _, d := range s.All {
		done, total, replaying := d.journal.ReplayProgress()
		switch {
		case replaying && total == 0:
			return "reading the commit journal of " + d.Path
		case replaying:
			return fmt.Sprintf("replaying the commit journal of %s: %d of %d entries are done", d.Path, done, total)
		}
	}
	opened, planned := s.Progress.opened.Load(), s.Progress.planned.Load()
	if opened >= planned {
		return ""
	}
	return fmt.Sprintf("opening and recovering logs: %d of %d are done", opened, planned)
}
