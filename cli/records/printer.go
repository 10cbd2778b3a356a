package records

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// ErrLimitReached means that no more records are wanted.
var ErrLimitReached = errors.New("enough")

// Printer writes records in one of the formats. Lines are flushed ten times a second, and at once
// when it is closed.
type Printer struct {
	mu     sync.Mutex
	w      *bufio.Writer
	write  func(w *bufio.Writer, r *kgo.Record) error
	left   int64  // records left to print; negative for no limit
	stop   func() // ends the periodic flushes
	failed error
}

// NewPrinter returns a Printer for the values of --format and --count. The caller must close it.
func NewPrinter(w io.Writer, format string, count int64) (*Printer, error) {
	formats := map[string]func(*bufio.Writer, *kgo.Record) error{
		"value": printValue, "key-value": printKeyValue, "json": printJSON, "digest": printDigest,
	}
	p := &Printer{w: bufio.NewWriterSize(w, 64<<10), write: formats[format], left: count}
	if strings.Contains(format, "%") {
		layout, err := kgo.NewRecordFormatter(format)
		if err != nil {
			return nil, cmdline.Usagef("--format %q: %w", format, err)
		}
		p.write = func(w *bufio.Writer, r *kgo.Record) error {
			_, err := w.Write(layout.AppendRecord(w.AvailableBuffer(), r))
			return err
		}
	}
	if p.write == nil {
		return nil, cmdline.Usagef("--format %q: use value, key-value, json, digest or a format string", format)
	}
	if count < 0 {
		return nil, cmdline.Usagef("--count %d: use 0 or more", count)
	}
	if count == 0 {
		p.left = -1
	}
	p.stop = clock.Every(100*time.Millisecond, func(context.Context) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if err := p.w.Flush(); p.failed == nil {
			p.failed = err
		}
	})
	return p, nil
}

// Record prints r, or returns ErrLimitReached if the limit has already been reached.
func (p *Printer) Record(r *kgo.Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed != nil {
		return fmt.Errorf("write the output: %w", p.failed)
	}
	if p.left == 0 {
		return ErrLimitReached
	}
	if err := p.write(p.w, r); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	p.left--
	return nil
}

// Flush writes all buffered output.
func (p *Printer) Flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed == nil {
		p.failed = p.w.Flush()
	}
	if p.failed != nil {
		return fmt.Errorf("write the output: %w", p.failed)
	}
	return nil
}

// LimitReached reports whether --count records have been printed.
func (p *Printer) LimitReached() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.left == 0
}

// Close ends the periodic flushes and writes the remaining output.
func (p *Printer) Close() error {
	p.stop()
	return p.w.Flush()
}

func printValue(w *bufio.Writer, r *kgo.Record) error {
	if _, err := w.Write(r.Value); err != nil {
		return err
	}
	return w.WriteByte('\n')
}

func printKeyValue(w *bufio.Writer, r *kgo.Record) error {
	if r.Key != nil {
		if _, err := w.Write(r.Key); err != nil {
			return err
		}
	}
	if err := w.WriteByte('\t'); err != nil {
		return err
	}
	return printValue(w, r)
}

// printDigest prints a record with the length and CRC32 of its value in place of the value. A null
// value has length -1.
func printDigest(w *bufio.Writer, r *kgo.Record) error {
	key := []byte("null")
	if r.Key != nil {
		var err error
		if key, err = json.Marshal(string(r.Key)); err != nil {
			return err
		}
	}
	n := len(r.Value)
	if r.Value == nil {
		n = -1
	}
	_, err := fmt.Fprintf(w, "{\"partition\":%d,\"offset\":%d,\"key\":%s,\"len\":%d,\"crc\":%d}\n",
		r.Partition, r.Offset, key, n, crc32.ChecksumIEEE(r.Value))
	return err
}
