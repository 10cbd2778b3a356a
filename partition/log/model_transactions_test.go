package log

import (
	"path/filepath"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// modelTransaction is a transaction found by scanning all batches.
type modelTransaction struct {
	pid           int64
	first, marker id.Offset // marker All: it is open
	commit        bool
}

// transactionsIn returns the transactions of a complete log in marker order, then the open ones.
func transactionsIn(batches []record.Batch) []modelTransaction {
	var open, out []modelTransaction
	for _, b := range batches {
		i := slices.IndexFunc(open, func(o modelTransaction) bool { return o.pid == b.ProducerID() })
		m, ends := b.Marker()
		switch {
		case ends && i >= 0:
			o := open[i]
			o.marker, o.commit = b.BaseOffset(), m.Commit
			out, open = append(out, o), slices.Delete(open, i, i+1)
		case !ends && b.IsTransactional() && i < 0:
			open = append(open, modelTransaction{b.ProducerID(), b.BaseOffset(), All, false})
		}
	}
	return append(out, open...)
}

func (m *model) isOpen(pid int64) bool {
	return slices.ContainsFunc(transactionsIn(m.batches), func(t modelTransaction) bool { return t.pid == pid && t.marker == All })
}

func (m *model) wasAborted(b record.Batch) bool {
	return b.IsTransactional() && slices.ContainsFunc(transactionsIn(m.batches), func(t modelTransaction) bool {
		return t.pid == b.ProducerID() && t.marker != All && !t.commit && t.first <= b.BaseOffset() && b.BaseOffset() < t.marker
	})
}

func (x *machine) marker(t *rapid.T) {
	pid := rapid.Int64Range(0, 2).Draw(t, "pid")
	_, epoch := x.m.remembered(pid)
	if rapid.IntRange(0, 2).Draw(t, "newEpoch") == 0 {
		epoch++
	}
	b, err := record.AppendMarker(nil, marker(pid, max(epoch, 0), rapid.Bool().Draw(t, "commit")))
	x.must(err)
	x.put(t, b)
}

// compareTransactions checks the log's transaction state against the model.
func (x *machine) compareTransactions() {
	x.t.Helper()
	all := transactionsIn(x.m.batches)
	x.sameOpen(x.l, all)
	x.hw = min(x.hw, x.m.end()) // a truncation may have lowered it
	for _, hw := range []id.Offset{x.hw, x.hw + (x.m.end()-x.hw)/2, x.m.end() - 1} {
		if hw < x.hw {
			continue
		}
		x.hw = hw
		want := hw
		for _, t := range all {
			if t.marker >= hw {
				want = min(want, max(t.first, x.m.start))
			}
		}
		if got := x.l.FirstUnstable(hw); got != want {
			x.t.Fatalf("high watermark %d: the last stable offset is %d, want %d, of %v", hw, got, want, all)
		}
	}
	for _, from := range []id.Offset{x.m.start, (x.m.start + x.m.end()) / 2} {
		for _, upTo := range []id.Offset{from + 1, from + 5, x.m.end()} {
			var want []AbortedTransaction
			for _, t := range all {
				if t.marker != All && !t.commit && t.marker >= from && t.first < upTo {
					want = append(want, AbortedTransaction{t.pid, t.first})
				}
			}
			if got, err := x.l.Aborted(from, upTo); err != nil || !slices.Equal(got, want) {
				x.t.Fatalf("aborted in [%d, %d): %v %v, want %v, of %v", from, upTo, got, err, want, all)
			}
		}
	}
}

func (x *machine) sameOpen(l *Log, all []modelTransaction) {
	x.t.Helper()
	var want, got []modelTransaction
	for _, t := range all {
		if t.marker == All {
			want = append(want, t)
		}
	}
	for _, o := range l.Producers().OpenTransactions() {
		got = append(got, modelTransaction{o.ProducerID, o.First, All, false})
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("open transactions %v, want %v", got, want)
	}
}

// examineTransactions checks the transaction state recovered after a power loss.
func (x *machine) examineTransactions(l *Log, before *model) {
	x.t.Helper()
	left := readAll(x.t, l)
	first := l.LogEnd()
	if len(left) > 0 {
		first = left[0].BaseOffset()
	}
	var all []record.Batch
	for _, b := range before.batches {
		if b.BaseOffset() < first {
			all = append(all, b)
		}
	}
	found := transactionsIn(append(all, left...))
	x.sameOpen(l, found)
	got, err := l.Aborted(l.LogStart(), All)
	x.must(err)
	found = slices.DeleteFunc(found, func(t modelTransaction) bool { return t.marker == All || t.commit || t.marker < l.LogStart() })
	if !slices.EqualFunc(got, found, func(a AbortedTransaction, t modelTransaction) bool { return a == AbortedTransaction{t.pid, t.first} }) {
		x.t.Fatalf("aborted transactions %v, want %v", got, found)
	}
}

// lose removes or corrupts random transaction indexes and producer snapshots.
func (x *machine) lose(t *rapid.T) {
	if x.m.start != x.m.base {
		t.Skip() // state cannot be rebuilt from deleted records
	}
	x.lost = true
	if rapid.Bool().Draw(t, "closed") {
		x.must(x.l.Close())
	}
	names, err := x.fsys.ReadDir("data/t-0")
	x.must(err)
	for _, name := range names {
		if !strings.HasSuffix(name, txnIndexSuffix) && !strings.HasSuffix(name, producersSuffix) {
			continue
		}
		name = filepath.Join("data/t-0", name)
		switch rapid.IntRange(0, 3).Draw(t, "loss") {
		case 0:
			x.must(x.fsys.Remove(name))
		case 1:
			x.must(vfs.WriteFileAtomic(x.fsys, name, []byte("what is this?")))
		}
	}
	x.reopen()
	x.forget()
	x.compare()
}
