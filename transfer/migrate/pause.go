package migrate

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file predicts the pause of a switch, and says what would shorten it.

// DefaultMaxPause is the default of SwitchOptions.MaxPause in a switch.
const DefaultMaxPause = 8 * time.Second

// A pause is predicted as the duration of the last incremental import plus these.
const (
	pauseBase       = time.Second
	pausePerReplica = 400 * time.Microsecond
	pausePerLink    = 100 * time.Microsecond // only the last import links and syncs the sealed segments
	pausePerZnode   = 30 * time.Microsecond
)

// pauseCauses is what the length of a pause depends on.
type pauseCauses struct {
	znodes, replicas, links int
	lastImport              time.Duration
}

func (r *ImportReport) pauseCauses() pauseCauses {
	return pauseCauses{znodes: len(r.source.tree.Nodes), replicas: r.Replicas, links: r.Links, lastImport: r.took}
}

func znodePause(znodes int) time.Duration { return time.Duration(znodes) * pausePerZnode }

func (c pauseCauses) filePause() time.Duration {
	return time.Duration(c.replicas)*pausePerReplica + time.Duration(c.links)*pausePerLink
}

func (c pauseCauses) total() time.Duration {
	return pauseBase + c.lastImport + c.filePause() + znodePause(c.znodes)
}

// hasManyZnodes reports whether deleting znodes can shorten the pause noticeably.
func (c pauseCauses) hasManyZnodes() bool { return znodePause(c.znodes) >= pauseBase }

// sufficientLimit returns a --max-pause with a margin of half the prediction, in whole seconds.
func (c pauseCauses) sufficientLimit() string {
	return shell.Option("--max-pause", (c.total()*3/2).Truncate(time.Second)+time.Second)
}

// blockLongPause names only the remedies that apply to the causes.
func (f *Findings) blockLongPause(c pauseCauses, maxPause time.Duration, inv invocation) {
	remedies := []string{"pass " + c.sufficientLimit() + " on every host"}
	if c.hasManyZnodes() {
		remedies = append(remedies, "delete unused znodes, first the idle groups that "+inv.command("migrate check")+" lists")
	}
	fitsWithoutNewRecords := c.total()-c.lastImport < maxPause
	if fitsWithoutNewRecords {
		remedies = append(remedies, "raise --rate", "wait for less traffic")
	}
	f.block(strings.Join(remedies, ", or "),
		"the predicted pause of %.1f s exceeds --max-pause (%v), with %s, %.1f s for %s and their segments, and %.1f s for new records",
		c.total().Seconds(), maxPause, describeZnodePause(c.znodes),
		c.filePause().Seconds(), display.Count(c.replicas, "replica"), c.lastImport.Seconds())
}

func describeZnodePause(znodes int) string {
	return fmt.Sprintf("%.1f s for %s", znodePause(znodes).Seconds(), display.Count(znodes, "znode"))
}
