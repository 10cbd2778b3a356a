package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// This file checks the shape of an encoded Produce request before it is decoded.

// maxProduceParts bounds the topics and partitions of one Produce: a frame of 100 MiB could hold
// millions of empty ones, each many times larger decoded than sent.
const maxProduceParts = 100_000

var errProduceShape = errors.New("truncated request")

// checkProduce walks a Produce body without allocating and counts its topics and partitions.
func checkProduce(version int16, body []byte) error {
	w := walker{b: body, flexible: version >= 9}
	if version >= 3 {
		w.str()
	}
	w.skip(2 + 4) // acks and timeout
	parts := 0
	for range w.array() {
		if version >= 13 {
			w.skip(16) // its id
		} else {
			w.str()
		}
		for range w.array() {
			w.skip(4)
			w.bytes()
			w.tags()
			parts++
			if parts > maxProduceParts {
				return fmt.Errorf("more than %d partitions in one request", maxProduceParts)
			}
			if w.bad {
				return errProduceShape
			}
		}
		w.tags()
		parts++
		if parts > maxProduceParts {
			return fmt.Errorf("more than %d topics in one request", maxProduceParts)
		}
		if w.bad {
			return errProduceShape
		}
	}
	w.tags()
	if w.bad {
		return errProduceShape
	}
	if w.tagged > maxProduceParts {
		return fmt.Errorf("more than %d tags in one request", maxProduceParts)
	}
	return nil
}

// walker skips over the fields of an encoded request. A truncated field sets bad, after which all
// steps are no-ops.
type walker struct {
	b        []byte
	flexible bool
	bad      bool
	tagged   int // number of tagged fields seen
}

func (w *walker) skip(n int) {
	if n < 0 || n > len(w.b) {
		w.fail()
		return
	}
	w.b = w.b[n:]
}

func (w *walker) fail() {
	w.bad = true
	w.b = nil
}

// length reads a length in either encoding; null is 0.
func (w *walker) length(size int) int {
	if w.flexible {
		n, rest, ok := transport.Uvarint(w.b)
		if !ok {
			w.fail()
			return 0
		}
		w.b = rest
		return max(0, int(n)-1)
	}
	if len(w.b) < size {
		w.fail()
		return 0
	}
	var n int
	if size == 2 {
		n = int(int16(binary.BigEndian.Uint16(w.b)))
	} else {
		n = int(int32(binary.BigEndian.Uint32(w.b)))
	}
	w.b = w.b[size:]
	return max(0, n)
}

func (w *walker) str()   { w.skip(w.length(2)) }
func (w *walker) bytes() { w.skip(w.length(4)) }

// array returns a count that is never more than the bytes that remain.
func (w *walker) array() int {
	n := w.length(4)
	if n > len(w.b) {
		w.fail()
		return 0
	}
	return n
}

func (w *walker) tags() {
	if !w.flexible {
		return
	}
	n, rest, ok := transport.Uvarint(w.b)
	if !ok || int64(n) > int64(len(rest)) {
		w.fail()
		return
	}
	w.b = rest
	w.tagged += int(n)
	for range n {
		_, rest, ok := transport.Uvarint(w.b)
		if !ok {
			w.fail()
			return
		}
		size, rest, ok := transport.Uvarint(rest)
		if !ok {
			w.fail()
			return
		}
		w.b = rest
		w.skip(int(size))
	}
}
