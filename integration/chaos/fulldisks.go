package main

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// A strict plan normally holds a long fault until the clients have made progress. Soon after the fault
// "full-two", the faulty node may be the only one with all records, and its partitions rightly wait for it.
// chaos.inject then does not hold the fault.

// catchUpAfterFull is how long followers may need to rejoin their ISRs after space is freed.
const catchUpAfterFull = 30 * time.Second

// reportsSafeWait reports whether partitions wait for the faulty node because the other two have not
// caught up since their disks were full, and /healthz says so (docs/RELIABILITY.md). Ending the fault
// is the remedy that it names, and the clients must then progress as usual.
func (c *chaos) reportsSafeWait(s step, begun time.Time) bool {
	if begun.Sub(c.twoDisksFreed) > catchUpAfterFull {
		return false
	}
	resp, err := adminClient.Get("http://" + c.cluster.next(s.node).Admin + "/healthz?verbose")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a partial body fails the comparison
	return strings.Contains(string(body), fmt.Sprintf("waits for broker %d,", s.node))
}
