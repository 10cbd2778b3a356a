package log

import (
	"encoding/binary"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// coder encodes or decodes varints, so that one function defines both directions of a format.
//
// Each method takes pointers, which it fills if reads is set, and encodes otherwise. After malformed input, the
// values are meaningless, and the caller must check bad.
type coder struct {
	b     []byte // what was written, or is still to be read
	reads bool
	bad   bool // the input is malformed
}

// description defines the stored format of a description, as in barnabas.closed and barnabas.recovery. Other
// releases read it too, so a new field must be optional and come last.
func (c *coder) description(d *description) {
	c.bytes(d.topic[:])
	c.stamp(&d.dirStampWhenDescribed)
	c.stamp(&d.activeStampAtClose)
	number(c, &d.version.start)
	number(c, &d.version.end)
	repeated(c, &d.version.epochs, func(e *EpochStart) {
		number(c, &e.Epoch)
		number(c, &e.Start)
	})
	repeated(c, &d.version.sealed, func(s **segment) {
		if *s == nil {
			*s = &segment{}
		}
		c.segment(&(*s).base, &(*s).size, &(*s).maxTimestamp, &(*s).firstTS)
		number(c, &(*s).aborted)
	})
	a := &d.version.active
	c.segment(&a.base, &a.size, &a.maxTimestamp, &a.firstTS)
	repeated(c, &a.index, func(e *indexEntry) {
		number(c, &e.offset)
		number(c, &e.position)
	})
	repeated(c, &a.times, func(e *timeEntry) {
		number(c, &e.timestamp)
		number(c, &e.offset)
	})
	repeated(c, &a.aborted, func(e *aborted) {
		number(c, &e.ProducerID)
		number(c, &e.First)
		number(c, &e.marker)
		number(c, &e.stable)
	})
	number(c, &d.bytesSinceIndexEntry)
	number(c, &d.gaps)
	number(c, &d.cleaned)
	c.bool(&d.txnIndexed)
	c.string(&d.producers)
	optional(c, &d.deletesFrom)
	optional(c, &d.replacedBy)
	optional(c, &a.lastBatch.End)
	optional(c, &a.lastBatch.Sum)
	optional(c, &a.thinned)
}

// optional codes a trailing number that earlier builds do not write.
func optional[T ~int | ~int64 | ~uint32](c *coder, n *T) {
	if !c.reads || len(c.b) > 0 {
		number(c, n)
	}
}

func (c *coder) segment(base *id.Offset, size *int64, newest *maxTimestamp, first *int64) {
	number(c, base)
	number(c, size)
	number(c, &newest.maxTS)
	number(c, &newest.maxTSOffset)
	number(c, first)
}

func (c *coder) stamp(s *stamp) {
	number(c, &s.size)
	number(c, &s.time)
}

// closedList codes the index of barnabas.closed, which locates each log's description by its directory's name.
func (c *coder) closedList(list *map[string]descriptionLocation) {
	type entry struct {
		name  []byte
		place descriptionLocation
	}
	var all []entry
	for name, place := range *list {
		all = append(all, entry{[]byte(name), place})
	}
	repeated(c, &all, func(e *entry) {
		c.string(&e.name)
		c.location(&e.place)
	})
	if c.reads {
		*list = make(map[string]descriptionLocation, len(all))
		for _, e := range all {
			(*list)[string(e.name)] = e.place
		}
	}
}

func number[T ~int | ~int32 | ~int64 | ~uint32](c *coder, n *T) {
	if !c.reads {
		c.b = binary.AppendVarint(c.b, int64(*n))
		return
	}
	v, size := binary.Varint(c.b)
	if size <= 0 {
		c.reject()
		return
	}
	*n = T(v)
	c.b = c.b[size:]
}

func (c *coder) bool(b *bool) {
	n := 0
	if *b {
		n = 1
	}
	number(c, &n)
	*b = n != 0
}

// bytes codes a fixed-length byte string.
func (c *coder) bytes(b []byte) {
	switch {
	case !c.reads:
		c.b = append(c.b, b...)
	case len(c.b) < len(b):
		c.reject()
	default:
		c.b = c.b[copy(b, c.b):]
	}
}

func (c *coder) string(b *[]byte) {
	n := c.length(len(*b))
	if c.reads {
		*b = make([]byte, n)
	}
	c.bytes(*b)
}

// length codes the number of items that follow. Each must take at least one byte, so that malformed input
// cannot cause a large allocation.
func (c *coder) length(n int) int {
	number(c, &n)
	impossible := n < 0 || n > len(c.b)
	if c.reads && impossible {
		c.reject()
		return 0
	}
	return n
}

// reject records that the input is malformed, and discards the rest of it.
func (c *coder) reject() {
	c.bad = true
	c.b = nil
}

// repeated codes a length-prefixed list.
func repeated[T any](c *coder, list *[]T, each func(*T)) {
	n := c.length(len(*list))
	if c.reads {
		*list = make([]T, n)
	}
	for i := range *list {
		each(&(*list)[i])
	}
}

func (c *coder) location(p *descriptionLocation) {
	number(c, &p.at)
	number(c, &p.size)
	number(c, &p.sum)
}
