package check

import (
	"fmt"
	"maps"
	"slices"
)

// Written is a transactional record as seen by a read_committed consumer.
type Written struct {
	Record
	Transaction string
	Size        int // records of the transaction
}

// Outcome is the result of a transaction as known to its producer.
type Outcome uint8

// The producer records Asked before it sends a commit, so a NeverEnded transaction cannot have
// committed.
const (
	NeverEnded Outcome = iota
	Aborted
	Asked // commit requested, outcome unknown
	Committed
)

func (o Outcome) String() string {
	return [...]string{"never ended", "aborted", "asked to commit", "committed"}[o]
}

// NoAborted (C5) checks that reads contains no transaction that was aborted or whose commit was
// never requested. It reports each transaction once.
func NoAborted(reads []Written, outcomes map[string]Outcome) []Fault {
	seen := map[string]bool{}
	var faults []Fault
	for _, r := range reads {
		if o := outcomes[r.Transaction]; o < Asked && !seen[r.Transaction] {
			seen[r.Transaction] = true
			faults = append(faults, Fault{
				Rule: "aborted",
				What: fmt.Sprintf("%s received %s (%s) of transaction %s, which was %v", r.Client, r.Place(), r.content(), r.Transaction, o),
			})
		}
	}
	return faults
}

// Whole (C6) checks atomicity: a reader sees all or none of a transaction, and all of it if the
// commit was acknowledged.
func Whole(reads []Written, outcomes map[string]Outcome) []Fault {
	parts, size := map[string]int{}, map[string]int{}
	for _, r := range reads {
		parts[r.Transaction]++
		size[r.Transaction] = r.Size
	}
	var faults []Fault
	for _, t := range slices.Sorted(maps.Keys(parts)) {
		if parts[t] != size[t] {
			faults = append(faults, Fault{"torn", fmt.Sprintf("%d of the %d records of transaction %s are there", parts[t], size[t], t)})
		}
	}
	for _, t := range slices.Sorted(maps.Keys(outcomes)) {
		if outcomes[t] == Committed && parts[t] == 0 {
			faults = append(faults, Fault{"torn", fmt.Sprintf("transaction %s was committed, and nothing of it is there", t)})
		}
	}
	return faults
}

// ExactCopy (C6) checks that reads has each source record exactly once, at any position, and
// nothing else.
func ExactCopy(source []Record, reads []Written) []Fault {
	var faults []Fault
	fault := func(rule, format string, args ...any) {
		faults = append(faults, Fault{rule, fmt.Sprintf(format, args...)})
	}
	copied := map[string]Written{}
	for _, r := range reads {
		if first, twice := copied[r.Key]; twice {
			fault("copied twice", "key %q is at %s by transaction %s and at %s by %s",
				r.Key, first.Place(), first.Transaction, r.Place(), r.Transaction)
			continue
		}
		copied[r.Key] = r
	}
	for _, s := range source {
		c, ok := copied[s.Key]
		switch {
		case !ok:
			fault("not copied", "%s (%s)", s.Place(), s.content())
		case c.content() != s.content():
			fault("not copied", "%s holds %s, its copy %s has %s", s.Place(), s.content(), c.Place(), c.content())
		}
		delete(copied, s.Key)
	}
	for _, c := range copied {
		fault("from nowhere", "%s (%s) by transaction %s", c.Place(), c.content(), c.Transaction)
	}
	return faults
}
