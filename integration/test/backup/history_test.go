package backup

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

// Topics and groups of the workload.
const (
	orders   = "orders"   // written by an idempotent producer, read by the groups
	payments = "payments" // written in transactions
	balances = "balances" // compacted, written in the same transactions
	copies   = "copies"   // an exactly-once copy of orders

	oldGroup    = "high-level"
	modernGroup = "modern"
	copierGroup = "copier"
)

// Violations that history.check reports.
var (
	errLost       = errors.New("acknowledged write lost")
	errUnexpected = errors.New("unexpected record")
	errPartial    = errors.New("partial transaction")
	errAborted    = errors.New("uncommitted transaction visible")
	errState      = errors.New("wrong compacted state")
	errCopy       = errors.New("transactional offsets do not match the output")
	errSkipped    = errors.New("group skips records")
)

// history is what the clients of a cluster did and observed.
type history struct {
	writes   []write // each producer's writes are in order
	commits  []commit
	received map[string]offsets // by group: it received every record of orders below these offsets
}

// write is a batch of orders or a transaction.
type write struct {
	records  []*kgo.Record     // with unique keys; their offsets are valid if acked is set
	balances map[string][]byte // nil values are tombstones; each key belongs to one producer
	atomic   bool              // a transaction
	aborted  bool              // its commit was never requested
	acked    time.Time         // zero if it was aborted or the outcome is unknown
}

// commit is an observation of a group's committed offsets.
type commit struct {
	group string
	at    offsets
	seen  time.Time
}

// image is what read_committed clients see in a restored cluster.
type image struct {
	orders, payments, balances, copies contents
	committed                          map[string]offsets // by group, in orders
}

func (c *cluster) image() image {
	c.t.Helper()
	im := image{c.read(orders), c.read(payments), c.read(balances), c.read(copies), map[string]offsets{}}
	for _, group := range []string{oldGroup, modernGroup, copierGroup} {
		im.committed[group] = c.committed(group, orders)
	}
	return im
}

// check verifies that an image is consistent and has everything acknowledged before the deadline.
func (h history) check(im image, deadline time.Time) error {
	visible, err := h.visibleWrites(im, deadline)
	if err != nil {
		return err
	}
	return errors.Join(checkBalances(im, visible), checkCopies(im), h.checkGroups(im, deadline))
}

// visibleWrites verifies orders and payments, and returns the writes that the image has in full.
func (h history) visibleWrites(im image, deadline time.Time) (visible []write, err error) {
	unmatched := map[string]*kgo.Record{}
	for _, r := range slices.Concat(append(im.orders[:], im.payments[:]...)...) {
		if unmatched[string(r.Key)] != nil {
			return nil, fmt.Errorf("%w: %s is a duplicate", errUnexpected, locate(r))
		}
		unmatched[string(r.Key)] = r
	}
	for _, w := range h.writes {
		found, err := w.match(unmatched)
		switch {
		case err != nil:
			return nil, err
		case found > 0 && w.aborted:
			return nil, fmt.Errorf("%w: %s", errAborted, locate(w.records[0]))
		case found == len(w.records):
			visible = append(visible, w)
		case found > 0 && w.atomic:
			return nil, fmt.Errorf("%w: %d of %d records, starting with %s", errPartial, found, len(w.records), locate(w.records[0]))
		case !w.acked.IsZero() && w.acked.Before(deadline):
			return nil, fmt.Errorf("%w: %s, %v before the deadline", errLost, locate(w.records[0]), deadline.Sub(w.acked))
		}
	}
	if rest := slices.Collect(maps.Values(unmatched)); len(rest) > 0 {
		return nil, fmt.Errorf("%w: no producer sent %s", errUnexpected, locate(rest[0]))
	}
	return visible, nil
}

// match removes the write's records from a set by key, and counts them.
func (w write) match(set map[string]*kgo.Record) (found int, err error) {
	for _, sent := range w.records {
		got := set[string(sent.Key)]
		if got == nil {
			continue
		}
		if !bytes.Equal(got.Value, sent.Value) || !w.acked.IsZero() && locate(got) != locate(sent) {
			return 0, fmt.Errorf("%w: %s, want %s", errUnexpected, locate(got), locate(sent))
		}
		delete(set, string(sent.Key))
		found++
	}
	return found, nil
}

func locate(r *kgo.Record) string { return fmt.Sprintf("%s-%d %s", r.Topic, r.Partition, describe(r)) }

// checkBalances requires the compacted topic to hold the result of exactly the visible writes.
func checkBalances(im image, visible []write) error {
	got, want := map[string][]byte{}, map[string][]byte{}
	for _, r := range slices.Concat(im.balances[:]...) {
		got[string(r.Key)] = r.Value
	}
	for _, w := range visible {
		maps.Copy(want, w.balances)
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(got)), maps.Keys(want)) {
		if !bytes.Equal(got[key], want[key]) {
			return fmt.Errorf("%w: %s is %q, want %q", errState, key, got[key], want[key])
		}
	}
	return nil
}

// checkCopies requires the copier's output to equal its input up to its committed offsets.
func checkCopies(im image) error {
	sameKey := func(a, b *kgo.Record) bool { return bytes.Equal(a.Key, b.Key) }
	for p, at := range im.committed[copierGroup] {
		if in, out := im.orders[p], im.copies[p]; at > int64(len(in)) || !slices.EqualFunc(in[:at], out, sameKey) {
			return fmt.Errorf("%w: partition %d has %d orders, %d copies and offset %d", errCopy, p, len(in), len(out), at)
		}
	}
	return nil
}

func (h history) checkGroups(im image, deadline time.Time) error {
	var ends offsets
	for p, records := range im.orders {
		ends[p] = int64(len(records))
	}
	for group, received := range h.received {
		if at := im.committed[group]; !received.reached(at) || !ends.reached(at) {
			return fmt.Errorf("%w: %s resumes at %v, had received %v, and the log ends at %v", errSkipped, group, at, received, ends)
		}
	}
	for _, c := range h.commits {
		if at := im.committed[c.group]; c.seen.Before(deadline) && !at.reached(c.at) {
			return fmt.Errorf("%w: %s resumes at %v, and had committed %v", errLost, c.group, at, c.at)
		}
	}
	return nil
}

// checkDelivery requires a resumed group to receive every offset in [from, to), and none below.
// A rebalance may repeat records.
func checkDelivery(received []consumers.Position, from, to offsets) error {
	next := from
	for _, r := range received {
		if r.Offset < from[r.Partition] {
			return fmt.Errorf("%w: received %+v after committing %v", errLost, r, from)
		}
		if r.Offset == next[r.Partition] {
			next[r.Partition]++
		}
	}
	if next != to {
		return fmt.Errorf("%w: received %v to %v without a gap, and the log ends at %v", errSkipped, from, next, to)
	}
	return nil
}
