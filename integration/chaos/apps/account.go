package apps

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// This file matches the records of a topic with their mentions in an application's output. Both carry an identity,
// which is the text by which a record is recognized (matcher.go). The baseline is the start of the run, without
// faults, and ends at readyAt. A mention's source is the process or the output partition in which it appeared.

// partition identifies a partition among the topics of a feed.
type partition struct {
	topic  string
	number int32
}

func (p partition) String() string { return fmt.Sprint(p.topic, "-", p.number) }

// MarshalText lets the history use a partition as a key.
func (p partition) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// topicRecord is a record of an application's topic.
type topicRecord struct {
	check.Place
	id         string // several records may have the same identity
	key, value []byte
	at         time.Time // when the feed read it
	sent       time.Time // its timestamp if that lies within the run, or else at
}

func (in topicRecord) partition() partition { return partition{in.Topic, in.Partition} }

// mention is one appearance of a record in what an application printed, copied or listed.
type mention struct {
	origin
	id     string
	line   string // or the copied record
	number int    // of that line, in the order in which the run read them
	at     time.Time
	failed bool // the line reports that the record could not be sent or processed
}

// shown ends a finding about a record that counts as processed. It quotes the line, if the record was printed.
func (out mention) shown() string {
	if out.instance == "" {
		return ""
	}
	return fmt.Sprintf(", in the line %.200q. `lines` selects the lines that count", out.line)
}

// position is how far a consumer has come in one partition.
type position struct {
	reached     int       // records that are not behind
	newest      time.Time // when the last of those was sent
	waiting     int       // records that are behind
	processed   bool      // the output names one of its records
	longestWait time.Duration
}

// account compares an application's topic with its output. Each record of a consumer is in one of four states:
//   - processed: the output names it;
//   - early: it was stored during the baseline, below the first offset that the consumer processed;
//   - lost: it is neither, although the consumer has processed or committed a later offset of its partition;
//   - behind: the consumer has not reached it yet.
type account struct {
	records  []topicRecord
	mentions []mention
	done     map[check.Place]mention // what first reported each of a consumer's processed records

	early       int // records before the position at which it first started
	processed   int
	reached     int    // records that are not behind
	doubled     int    // records that one source names more than once
	doubledID   string // one of those
	failedSends int
	positions   map[partition]*position

	missingIDs []string      // the identities of lost records that a processed one follows, or that a producer reported
	skipped    []topicRecord // a consumer's lost records: not processed, although a later one was processed or committed
	last       topicRecord   // the record that was processed last

	behind              []topicRecord // not reached yet
	repeated, reordered []audit.Finding
}

// reconcile accounts for each record of a consumer. Only a record that was stored before readyAt can be early.
func reconcile(inputs []topicRecord, outputs []mention, committed map[partition]int64, readyAt time.Time) (a account) {
	a = account{records: inputs, mentions: outputs, done: map[check.Place]mention{}, positions: map[partition]*position{}}
	byID := map[string][]topicRecord{}
	for _, in := range inputs {
		byID[in.id] = append(byID[in.id], in)
		if a.positions[in.partition()] == nil {
			a.positions[in.partition()] = &position{}
		}
	}
	type stream struct {
		source string
		partition
	}
	seen := map[string]int{}
	first, next := map[partition]int64{}, map[partition]int64{} // the range of processed offsets
	highest := map[stream]int64{}
	for _, out := range outputs {
		same := byID[out.id]
		if len(same) == 0 || out.failed {
			continue
		}
		seen[out.id]++
		// The nth mention of an identity stands for the nth record that has it, so only a surplus is a
		// repetition.
		if seen[out.id] > len(same) {
			a.repeated = append(a.repeated, finding(out.at, "%.80q (%s) appeared again in %s%s",
				out.id, same[0].Place, out.source, out.shown()))
			if seen[out.id] == len(same)+1 && a.done[same[0].Place].source == out.source {
				a.doubled++
				a.doubledID = out.id
			}
			continue
		}
		in := same[seen[out.id]-1]
		p := in.partition()
		a.done[in.Place] = out
		a.last = in
		if _, known := first[p]; !known {
			first[p] = in.Offset
		}
		if len(same) > 1 { // the output does not say which of them it was
			continue
		}
		s := stream{out.source, p}
		if in.Offset < highest[s] {
			a.reordered = append(a.reordered, finding(out.at, "%.80q (%s) followed offset %d in %s%s",
				in.id, in.Place, highest[s], out.source, out.shown()))
		}
		highest[s] = max(highest[s], in.Offset)
		first[p] = min(first[p], in.Offset)
		next[p] = max(next[p], in.Offset+1)
	}
	for _, in := range inputs {
		p := in.partition()
		pos := a.positions[p]
		switch out, processed := a.done[in.Place]; {
		case processed:
			a.processed++
			pos.processed = true
			pos.longestWait = max(pos.longestWait, min(out.at.Sub(in.sent), out.at.Sub(readyAt)))
		case in.Offset < first[p] && in.at.Before(readyAt):
			a.early++
		case in.Offset < max(next[p], committed[p]):
			a.lose(in, in.Offset < next[p])
		default:
			a.behind = append(a.behind, in)
			pos.waiting++
			continue
		}
		a.reached++
		pos.reached++
		pos.newest = in.sent
	}
	return a
}

func (a *account) lose(in topicRecord, isGap bool) {
	a.skipped = append(a.skipped, in)
	if isGap {
		a.missingIDs = append(a.missingIDs, in.id)
	}
}

// reconcileSent compares what a producer reported with what its topic holds. The topic may hold more: the
// records of other producers, of failed sends, and those that a killed producer could not report.
func reconcileSent(stored []topicRecord, reports []mention) (a account) {
	a = account{records: stored, mentions: reports}
	copies := map[string][]topicRecord{}
	for _, in := range stored {
		copies[in.id] = append(copies[in.id], in)
	}
	attempts, sent := map[string]int{}, map[string]int{}
	for _, out := range reports {
		attempts[out.id]++
		if out.failed {
			a.failedSends++
			continue
		}
		sent[out.id]++
		if sent[out.id] <= len(copies[out.id]) {
			a.processed++
			a.last = copies[out.id][sent[out.id]-1]
			continue
		}
		a.missingIDs = append(a.missingIDs, out.id)
	}
	for id, n := range attempts {
		for _, in := range copies[id][min(n, len(copies[id])):] {
			a.repeated = append(a.repeated, finding(in.at, "%.80q was stored again at %s", id, in.Place))
		}
	}
	return a
}

func finding(at time.Time, format string, args ...any) audit.Finding {
	return audit.Finding{At: at, What: fmt.Sprintf(format, args...)}
}
