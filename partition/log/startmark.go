package log

import (
	"errors"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A full disk may take no checkpoint before segments have gone, and they must not go before the new log start is durable. A name needs no room for data.
// So the oldest segment is renamed to NNN.start.tmp, and emptied: in one step it is gone, and the log starts at NNN. The next checkpoint takes the mark's place.
//
// Earlier builds remove every .tmp file when they open a log. So a mark cannot outlive what they do to it.
const startSuffix = ".start.tmp"

// makeRoom removes the oldest n segments, and lets the log start at an offset behind them, durably and without a write. It returns the view that counts then.
func (l *Log) freeSpace(v *view, n int, start id.Offset) (*view, error) {
	gone := v.sealed[:n]
	next, err := l.markStart(v, n, start)
	if errors.Is(err, syscall.ENOSPC) && l.Failed() == nil { // not even a name: indexes can be made again
		for _, s := range gone {
			if err := removeFiles(l.fs, l.dir, s.base, indexSuffix, timeIndexSuffix); err != nil {
				return v, err
			}
		}
		next, err = l.markStart(v, n, start)
	}
	if err != nil {
		return v, err
	}
	for _, s := range gone {
		err = errors.Join(err, removeFiles(l.fs, l.dir, s.base, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix), s.log.Close())
	}
	return next, errors.Join(err, l.tidyMarks(start))
}

// markStart is the step of makeRoom that counts.
func (l *Log) markStart(v *view, n int, start id.Offset) (*view, error) {
	l.replacing.Lock() // readers hold files by name
	defer l.replacing.Unlock()
	if err := l.fs.Rename(segmentPath(l.dir, v.sealed[0].base, logSuffix), segmentPath(l.dir, start, startSuffix)); err != nil {
		return nil, err
	}
	l.writer.marks = append(l.writer.marks, start)
	//plant:start-unsynced skip
	if err := l.fs.SyncDir(l.dir); err != nil {
		return nil, l.fail("persist the log start offset", err)
	}
	next := v.from(n, start)
	l.publish(next)
	return next, nil
}

// tidyMarks empties the mark that counts, which is durable, and removes the older ones.
func (l *Log) tidyMarks(start id.Offset) error {
	for _, old := range l.writer.marks {
		if old < start {
			if err := removeFiles(l.fs, l.dir, old, startSuffix); err != nil {
				return err
			}
		}
	}
	l.writer.marks = []id.Offset{start}
	path := segmentPath(l.dir, start, startSuffix)
	if info, err := l.fs.Stat(path); err != nil || info.HardLinked { // the other name keeps the records
		return err
	}
	f, err := l.fs.OpenRW(path)
	if err != nil {
		return err
	}
	return errors.Join(ignoreDiskFull(f.Truncate(0)), f.Close())
}

// removeMarks is called when a checkpoint is durable. It may say a lower start, so they go durably.
func (l *Log) removeMarks() error {
	if len(l.writer.marks) == 0 {
		return nil
	}
	for _, start := range l.writer.marks {
		if err := removeFiles(l.fs, l.dir, start, startSuffix); err != nil {
			return err
		}
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	l.writer.marks = nil
	return nil
}

// markedStart is the log start by the marks among the names in a log's directory; 0: there are none.
func markedStart(names []string) (start id.Offset, marks []id.Offset) {
	for _, name := range names {
		if at, ok := parseSegmentName(name, startSuffix); ok {
			start, marks = max(start, at), append(marks, at)
		}
	}
	return start, marks
}

// settleMarks takes the log start from a mark, and ends what a crash interrupted.
func (o *opener) recoverMarks(names []string) error {
	l := o.l
	start, marks := markedStart(names)
	if len(marks) == 0 {
		return nil
	}
	l.writer.marks, o.cp.start, o.known = marks, max(o.cp.start, start), true
	if err := l.fs.SyncDir(l.dir); err != nil { // after a kill the name may be in memory only
		return err
	}
	return l.tidyMarks(start)
}
