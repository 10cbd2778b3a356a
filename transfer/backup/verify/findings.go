package verify

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// A gap is a range of offsets that no block of the chain covers. The type partition (scan.go) names a chain, and
// its zero value stands for the point or its snapshot.

// findings collects the results of a step's concurrent reads.
type findings struct {
	mu      sync.Mutex
	objects map[string]bool
	bytes   int64
	defects []defect
}

// defect is a problem that affects the offsets [base, end).
type defect struct {
	backupapi.Problem
	base, end id.Offset
}

// count records that an object was examined, and how many bytes of intact batches it gave.
func (f *findings) count(key string, bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.objects[key] = true
	f.bytes += int64(bytes)
}

// failed records err if it means that an object is lost, and returns it otherwise.
func (f *findings) failed(p partition, span format.Span, err error) error {
	object, ok := errors.AsType[*format.ObjectError](err)
	if !ok || !format.IsLost(err) {
		return err
	}
	kind := backupapi.Corrupt
	if errors.Is(err, store.ErrNotFound) {
		kind = backupapi.Missing
	}
	f.add(defect{backupapi.Problem{Kind: kind, Key: object.Key, Topic: p.topic, Partition: p.index}, span.Base, span.End})
	return nil
}

// gap records that no block covers [base, end), unless that is empty.
func (f *findings) gap(p partition, base, end id.Offset) {
	if base < end {
		f.add(defect{backupapi.Problem{Kind: backupapi.Gap, Topic: p.topic, Partition: p.index}, base, end})
	}
}

func (f *findings) add(d defect) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.defects = append(f.defects, d)
}

func (f *findings) problems() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.defects)
}

// summary sorts the defects and merges the adjacent ones of an object. All reads must have ended.
func (f *findings) summary() *backupapi.Verification {
	slices.SortFunc(f.defects, func(a, b defect) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.base, b.base))
	})
	v := &backupapi.Verification{Objects: len(f.objects), Bytes: f.bytes}
	for rest := f.defects; len(rest) > 0; {
		d := rest[0]
		for rest = rest[1:]; len(rest) > 0 && rest[0].Problem == d.Problem && rest[0].base == d.end; rest = rest[1:] {
			d.end = rest[0].end
		}
		if d.base < d.end {
			d.Detail = fmt.Sprintf("offsets %d to %d", d.base, d.end-1)
		}
		v.Problems = append(v.Problems, d.Problem)
	}
	return v
}
