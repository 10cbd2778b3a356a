package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Node 1 logs a failed read, and later some node finds corruption.
func TestOnlyALastingReadErrorIsCorruption(t *testing.T) {
	const unreadable = "the block at byte 0 is unreadable: input/output error"
	for name, c := range map[string]struct {
		node             int
		after            time.Duration
		operation, cause string
		passes           bool
	}{
		"after the second read":       {1, 10 * time.Second, "scrub the log", unreadable, true},
		"at once":                     {1, 0, "scrub the log", unreadable, false},
		"on another node":             {2, 10 * time.Second, "scrub the log", unreadable, false},
		"a wrong checksum":            {1, 0, "scrub the log", "checksum mismatch", true},
		"after a truncation":          {1, 0, "rebuild the producer state", unreadable, true},
		"before a repair that is due": {1, 0, "verify records before the corruption", unreadable, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := checkedRun(t)
			m := newMonitor(r)
			m.checkReadError(1, []byte(`level=ERROR msg="disk read failed; check the disk" position=0`))
			time.Sleep(c.after)
			m.checkReadError(c.node, fmt.Appendf(nil, `msg="log corruption detected" operation=%q error=%q`, c.operation, c.cause))
			if hasPassed(r) != c.passes {
				t.Errorf("%s: passed %v", name, hasPassed(r))
			}
		})
	}
}
