package produce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/records"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// produceRun is the state of one `produce` command. One goroutine reads lines, sendAll passes each to send,
// and the client's callbacks report to done. Every line counted in read is later counted in either acked or
// failed.
//
// The plain counters belong to the goroutine of sendAll. mu guards the fields below it. longestWait is the longest
// wait for an ack, measured from the later of the line's arrival and the previous ack, so that idle input
// does not count. Times are measured from begin, which needs only the monotonic clock.
type produceRun struct {
	o      produceOptions
	client *kgo.Client
	acks   *ackLog
	begin  time.Time

	read, bytes, acked, failed atomic.Int64
	unsplit                    atomic.Int64   // lines without the key separator
	aborts                     int            // abort markers in a log dump
	garbled                    int            // see inputLine.garbled
	firstGarbled               int64          // the number of the first such line
	crFiles                    int            // inputs whose first line seems to hold several, separated by CR
	valueless                  int            // JSON lines with neither a key nor a value
	pending                    sync.WaitGroup // records whose callback has not returned

	mu          sync.Mutex
	due         time.Duration // when the first line after lastAck was read
	lastAck     time.Duration
	longestWait time.Duration
	firstErr    error
	fatal       chan struct{} // closed after an error that would fail all remaining lines
}

func (p *produceRun) hasFatalError() bool {
	select {
	case <-p.fatal:
		return true
	default:
		return false
	}
}

// isRecordError reports whether err affects only one record. Any other error is fatal, because the
// client has already retried transient ones.
func isRecordError(err error) bool {
	for _, of := range []error{
		errLineTooLong,
		kerr.MessageTooLarge,
		kerr.RecordListTooLarge,
		kerr.InvalidRecord,
		kerr.InvalidTimestamp,
		kerr.CorruptMessage,
		kgo.ErrRecordTimeout,
		kgo.ErrRecordRetries,
		context.Canceled,
		context.DeadlineExceeded,
	} {
		if errors.Is(err, of) {
			return true
		}
	}
	return false
}

// sendAll produces every line and waits until each is acknowledged or has failed. It stops reading
// after a fatal error or when ctx ends; in the latter case records in flight get ten more seconds.
func (p *produceRun) sendAll(ctx context.Context, in []io.Reader) error {
	// Produce with a separate context, so that Ctrl-C does not drop lines that were already read.
	send, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(10*time.Second, cancel) })()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	lines := make(chan []inputLine, 8)
	var readErr error
	go func() { // not awaited, because a read from a terminal cannot be interrupted
		defer close(lines)
		for _, r := range in {
			if readErr = p.o.readLines(reading, r, lines); readErr != nil {
				return
			}
		}
	}()
	interrupted := false
	for !interrupted && !p.hasFatalError() {
		var batch []inputLine
		var ok bool
		select {
		case batch, ok = <-lines:
		case <-ctx.Done():
			interrupted = true
		case <-p.fatal:
		}
		if !ok {
			break
		}
		p.sendLines(send, batch)
	}
	if err := p.client.Flush(send); err != nil {
		return errors.New("interrupted before all lines were acknowledged")
	}
	p.pending.Wait() // Flush does not wait for records that the client refused to buffer
	if interrupted {
		return ctx.Err()
	}
	if p.hasFatalError() {
		return nil // the caller reports firstErr
	}
	if readErr != nil && ctx.Err() == nil {
		return fmt.Errorf("read the input: %w", readErr)
	}
	return nil
}

// sendLines produces lines that have arrived together. They share one reading of the clock and one callback.
func (p *produceRun) sendLines(ctx context.Context, lines []inputLine) {
	arrival := time.Since(p.begin)
	callback := func(r *kgo.Record, err error) {
		p.done(r, arrival, err)
		p.pending.Done()
	}
	for _, line := range lines {
		if !p.hasFatalError() {
			p.send(ctx, line, arrival, callback)
		}
	}
}

// send produces one line asynchronously. It blocks while the client's buffer is full.
func (p *produceRun) send(ctx context.Context, line inputLine, arrival time.Duration, callback func(*kgo.Record, error)) {
	r, valueMissing, err := p.o.line.record(line, p.read.Load()+1)
	// A log dump also lists transaction markers, which are not records to produce.
	if m, ok := errors.AsType[records.MarkerLine](err); ok {
		if m == "abort" {
			p.aborts++
		}
		return
	}
	if valueMissing {
		p.valueless++
	}
	if line.number == 1 && line.innerCR && !p.o.line.keepCR {
		p.crFiles++
	}
	if line.garbled {
		p.garbled++
		p.firstGarbled = cmp.Or(p.firstGarbled, line.number)
	}
	p.read.Add(1)
	p.mu.Lock()
	if p.due <= p.lastAck {
		p.due = arrival
	}
	p.mu.Unlock()
	p.bytes.Add(int64(len(line.text)) + 1)
	if err != nil {
		p.done(nil, arrival, err)
		return
	}
	if p.o.line.key == "split" && r.Key == nil {
		p.unsplit.Add(1)
	}
	if p.o.partition >= 0 {
		r.Partition = int32(p.o.partition)
	}
	p.pending.Add(1)
	p.client.Produce(ctx, r, callback)
}

// done records the outcome of a line that was read at due. r is nil if the line could not be parsed.
func (p *produceRun) done(r *kgo.Record, due time.Duration, err error) {
	now := time.Since(p.begin)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.failed.Add(1)
		if p.firstErr == nil {
			p.firstErr = explainProduceError(r, err)
		}
		if !isRecordError(err) && !p.hasFatalError() {
			close(p.fatal)
		}
		return
	}
	p.acked.Add(1)
	p.longestWait = max(p.longestWait, now-max(due, p.lastAck))
	p.lastAck = now
	p.acks.add(r)
}

// ackWait returns how long the producer has been waiting for an ack, or 0 if none is outstanding.
func (p *produceRun) ackWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.acked.Load()+p.failed.Load() == p.read.Load() {
		return 0
	}
	return time.Since(p.begin) - max(p.due, p.lastAck)
}

func (p *produceRun) summary() Summary {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Summary{Read: p.read.Load(), Acked: p.acked.Load(), Failed: p.failed.Load(), Bytes: p.bytes.Load(),
		Seconds: time.Since(p.begin).Seconds(), LongestStall: p.longestWait.Seconds()}
}

// line returns the text of the progress line. total is the size of the input in bytes, or -1 if unknown.
func (p *produceRun) line(elapsed time.Duration, total int64) string {
	n, size := p.acked.Load(), p.bytes.Load()
	s := fmt.Sprintf("%s lines, %s/s", display.Thousands(n), display.Thousands(int64(float64(n)/elapsed.Seconds())))
	if total > 0 {
		share := float64(size) / float64(total)
		s = fmt.Sprintf("%s %3.0f %% %s", output.Bar(share), min(share, 1)*100, s)
	}
	return s
}
