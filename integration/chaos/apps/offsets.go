package apps

import (
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// This file finds rewinds, jumps and pauses in the offsets that a consumer group has committed during the run.

// commit is an observed change of a committed offset.
type commit struct {
	offset int64
	at     time.Time
}

// Consumers commit at very different intervals, so pauses and jumps are relative to a partition's median.
const (
	minPause    = 3 * time.Second
	pauseFactor = 2
	minJump     = 100 // records
	jumpFactor  = 5
)

// medianStep returns the median difference between consecutive commits, or 0.
func medianStep(commits []commit, value func(commit) int64) int64 {
	if len(commits) < 2 {
		return 0
	}
	var steps []int64
	for i, c := range commits[1:] {
		steps = append(steps, value(c)-value(commits[i]))
	}
	slices.Sort(steps)
	return steps[(len(steps)-1)/2]
}

// medianInterval returns the median time between consecutive commits, or 0.
func medianInterval(commits []commit) time.Duration {
	return time.Duration(medianStep(commits, func(c commit) int64 { return c.at.UnixNano() }))
}

// irregularCommits finds offsets that went back, passed the end of the log, or advanced unusually far.
func irregularCommits(commits map[partition][]commit, ends map[partition]int64) (rewinds, jumps []audit.Finding) {
	for p, all := range commits {
		usual := medianStep(all, func(c commit) int64 { return c.offset })
		for i, c := range all {
			switch before := all[max(i-1, 0)].offset; {
			case c.offset < before:
				rewinds = append(rewinds, finding(c.at, "%v went back from offset %d to %d", p, before, c.offset))
			case c.offset > ends[p]:
				jumps = append(jumps, finding(c.at, "%v jumped to offset %d, beyond its end at %d", p, c.offset, ends[p]))
			case c.offset-before > max(minJump, jumpFactor*usual):
				jumps = append(jumps,
					finding(c.at, "%v jumped from offset %d to %d (usual step: %d), by catching up or by skipping",
						p, before, c.offset, usual))
			}
		}
	}
	return rewinds, jumps
}

// pauses finds the periods before end in which a partition had records waiting and no commit.
func pauses(commits map[partition][]commit, inputs []topicRecord, end time.Time) (found []audit.Finding) {
	stored := map[partition][]topicRecord{}
	for _, in := range inputs {
		stored[in.partition()] = append(stored[in.partition()], in)
	}
	for p, all := range commits {
		usual := medianInterval(all)
		for i, c := range all {
			waiting := sort.Search(len(stored[p]), func(j int) bool { return stored[p][j].Offset >= c.offset })
			if waiting == len(stored[p]) {
				continue
			}
			until := end
			if i+1 < len(all) {
				until = all[i+1].at
			}
			if pause := min(until.Sub(c.at), until.Sub(stored[p][waiting].at)); pause > max(minPause, pauseFactor*usual) {
				found = append(found, finding(until.Add(-pause), "%v stayed at offset %d for %.1f s while records waited", p, c.offset, pause.Seconds()))
			}
		}
	}
	return found
}
