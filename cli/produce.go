package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/display"
)

const produceHelp = `Produce each line of the files, or of standard input, as one record.

The line ending (LF or CRLF) is not sent, and is optional on the last line. An empty line is a record with an empty value.
UTF-16 and UTF-32 with a byte order mark are converted to UTF-8.
A leading byte order mark is dropped. So are blank lines in JSON, and a blank last line with --key split.
By default the producer is idempotent, uses acks=all and retries, so each line is written exactly once. The command exits with
status 1 if any line fails, and stops reading after an error that affects all lines, such as a deleted topic.

--key number uses the line number as the key. --key split uses the text before the first separator.
--format json reads the output of consume --format json, log dump --records -o json and the console's download.
It keeps keys, values, headers, timestamps and partitions. A key without "value" is an error, unless you add --tombstone.
Add --partition -1 to partition by key instead, for a topic with a different number of partitions.
--acks-file writes a line "partition offset key" for each acknowledged record.`

// produceOptions are the flags of `produce`.
type produceOptions struct {
	brokers
	line                               lineFormat
	topic, acks, compression, acksFile string
	partition                          int64
	keepPartitions                     bool // use the partitions given in JSON input
	maxMessage, batch                  int32
	linger, timeout                    time.Duration
}

func (a *app) produceCommand() *cobra.Command {
	var o produceOptions
	var topics topicList
	cmd := &cobra.Command{Use: "produce --topic TOPIC [FILE...]", Short: "Produce lines as records", Long: produceHelp,
		Example: "  echo hello | barnabas produce --topic greetings\n" +
			"  barnabas produce --topic logs --key number --compression zstd /var/log/*.log",
		RunE: func(cmd *cobra.Command, files []string) error {
			if len(topics) != 1 {
				return usagef("exactly one --topic is required")
			}
			o.topic = topics[0]
			if err := o.line.resolve(cmd.Flags().Changed); err != nil {
				return err
			}
			if o.partition < -1 || o.partition > math.MaxInt32 {
				return usagef("--partition %d: use a partition number, or -1", o.partition)
			}
			o.keepPartitions = o.line.format == "json" && !cmd.Flags().Changed("partition")
			return a.produce(cmd.Context(), o, files)
		}}
	o.flag(cmd)
	f := cmd.Flags()
	f.VarP(&topics, "topic", "t", "topic to write to")
	o.line.flags(cmd)
	f.Int64VarP(&o.partition, "partition", "p", -1, "partition to write to; -1: partition by key, or spread records without a key")
	f.StringVar(&o.acks, "acks", "all", "all, 1 or 0; with 1 or 0, records can be lost or duplicated")
	f.StringVar(&o.compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	f.Int32Var(&o.maxMessage, "max-message-bytes", 1000000, "maximum batch size; for long lines, raise it together with the topic's max.message.bytes")
	f.Int32Var(&o.batch, "buffer-records", 50000, "maximum number of unacknowledged records")
	f.DurationVar(&o.linger, "linger", 5*time.Millisecond, "how long to wait for more lines before a batch is sent")
	f.DurationVar(&o.timeout, "timeout", 0, "delivery timeout per record; 0: none")
	f.StringVar(&o.acksFile, "acks-file", "", "file that receives a line \"partition offset key\" for each acknowledged record")
	a.completeFlag(cmd, "key", cobra.FixedCompletions([]string{"none", "number", "split"}, cobra.ShellCompDirectiveNoFileComp))
	a.completeFlag(cmd, "compression", cobra.FixedCompletions([]string{"none", "gzip", "snappy", "lz4", "zstd"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// options converts the flags to client options.
func (o produceOptions) options() ([]kgo.Opt, error) {
	opts := []kgo.Opt{kgo.DefaultProduceTopic(o.topic), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(o.linger),
		kgo.ProducerBatchMaxBytes(o.maxMessage), kgo.MaxBufferedRecords(int(max(o.batch, 1))), kgo.MaxBufferedBytes(256 << 20), kgo.MetadataMinAge(50 * time.Millisecond)}
	switch o.acks {
	case "all", "-1":
	case "1":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, usagef("--acks %q: use all, 1 or 0", o.acks)
	}
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	codec, ok := codecs[o.compression]
	if !ok {
		return nil, usagef("--compression %q: use none, gzip, snappy, lz4 or zstd", o.compression)
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec))
	if o.partition >= 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	} else if o.keepPartitions {
		opts = append(opts, kgo.RecordPartitioner(inputPartitioner()))
	}
	if o.timeout > 0 {
		opts = append(opts, kgo.RecordDeliveryTimeout(o.timeout))
	}
	if o.timeout > 0 && o.line.format == "json" {
		return nil, usagef("--timeout counts from a record's timestamp, and conflicts with --format json")
	}
	return opts, nil
}

// produceSummary is the result of `produce`.
type produceSummary struct {
	Read         int64   `json:"read"`
	Acked        int64   `json:"acked"`
	Failed       int64   `json:"failed"`
	Bytes        int64   `json:"bytes"`
	Seconds      float64 `json:"seconds"`
	LongestStall float64 `json:"longestStallSeconds"` // longest wait for an ack with records outstanding
}

func (a *app) produce(ctx context.Context, o produceOptions, files []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	in, total, closeAll, err := a.openInputs(files)
	if err != nil {
		return err
	}
	defer closeAll()
	acks, err := openAcks(o.acksFile)
	if err != nil {
		return err
	}
	cl, err := o.client(ctx, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil { // fail early, because records are retried indefinitely by default
		return fmt.Errorf("no broker is reachable: %w", err)
	}
	run := &produceRun{o: o, client: cl, acks: acks, begin: time.Now(), fatal: make(chan struct{})}
	stop := reportStalls(a.Err, cl, o.topic, true, run.ackWait)
	hideProgress := showProgress(a.Err, func(d time.Duration) string { return run.line(d, total) })
	err = run.sendAll(ctx, in)
	hideProgress()
	stop()
	if cerr := acks.close(); err == nil {
		err = cerr
	}
	if n := run.unsplit.Load(); n > 0 {
		fmt.Fprintf(a.Err, "warning: %s without the separator %q got a null key\n", display.Count(int(n), "line"), o.line.separator)
	}
	if run.valueless > 0 {
		fmt.Fprintf(a.Err, "warning: %s without \"value\" got a null value\n", display.Count(run.valueless, "line"))
	}
	if run.garbled > 0 {
		fmt.Fprintf(a.Err, "warning: %s may be garbled: the input looks like UTF-16 that is invalid or was not converted; save it as UTF-8\n", display.Count(run.garbled, "line"))
	}
	if run.aborts > 0 {
		fmt.Fprintf(a.Err, "warning: the input has %s, whose records were produced like all others\n", display.Count(run.aborts, "aborted transaction"))
	}
	s := run.summary()
	if a.output == "json" {
		if jerr := a.json(s); err == nil {
			err = jerr
		}
	} else {
		fmt.Fprintf(a.Err, "%s written, %s failed, %.1f s, longest wait for an ack %.3f s\n",
			display.Count(int(s.Acked), "line"), display.Thousands(s.Failed), s.Seconds, s.LongestStall)
	}
	if err == nil && run.firstErr != nil {
		err = fmt.Errorf("%s not written; first error: %w", display.Count(int(s.Failed), "line"), run.firstErr)
		if run.hasFatalError() {
			err = fmt.Errorf("stopped after a fatal error, %s not written: %w", display.Count(int(s.Failed), "line"), run.firstErr)
		}
		if errors.Is(err, kerr.InvalidTopicException) { // the client library drops the broker's message
			err = fmt.Errorf("%w Check its name; internal and mirrored topics are read-only (see `barnabas mirror list`)", err)
		}
	}
	return err
}

// openInputs opens all files before the first line is sent; without files it is standard input.
// total is -1 when unknown. A file that does not end with a newline does not run into the next one.
func (a *app) openInputs(files []string) (in []io.Reader, total int64, closeAll func(), err error) {
	if len(files) == 0 {
		return []io.Reader{a.In}, -1, func() {}, nil
	}
	var open []*os.File
	closeAll = func() {
		for _, f := range open {
			f.Close()
		}
	}
	for _, name := range files {
		if name == "-" {
			in, total = append(in, a.In), -1
			continue
		}
		f, err := os.Open(name)
		if err != nil {
			closeAll()
			return nil, 0, nil, err
		}
		open, in = append(open, f), append(in, f)
		info, err := f.Stat()
		if err != nil || info.IsDir() {
			closeAll()
			if err == nil {
				err = fmt.Errorf("%s is a directory", name)
			}
			return nil, 0, nil, err
		}
		if total >= 0 && info.Mode().IsRegular() {
			total += info.Size()
		} else {
			total = -1
		}
	}
	return in, total, closeAll, nil
}

// produceRun is the state of one `produce` command. mu guards the fields below it, which the
// client's callbacks update.
type produceRun struct {
	o      produceOptions
	client *kgo.Client
	acks   *ackLog
	begin  time.Time

	read, bytes, acked, failed atomic.Int64
	unsplit                    atomic.Int64   // lines without the key separator
	aborts                     int            // abort markers in a log dump
	garbled                    int            // see inputLine.garbled
	valueless                  int            // JSON lines with neither a key nor a value
	pending                    sync.WaitGroup // records whose callback has not returned

	mu       sync.Mutex
	due      time.Time // when the first line after lastAck was read
	lastAck  time.Time
	stall    time.Duration
	firstErr error
	fatal    chan struct{} // closed after an error that would fail all remaining lines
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
	for _, of := range []error{errLineTooLong, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.CorruptMessage,
		kgo.ErrRecordTimeout, kgo.ErrRecordRetries, context.Canceled, context.DeadlineExceeded} {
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
		for _, line := range batch {
			if !p.hasFatalError() {
				p.send(send, line)
			}
		}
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

// send produces one line asynchronously. It blocks while the client's buffer is full.
func (p *produceRun) send(ctx context.Context, line inputLine) {
	r, valueMissing, err := p.o.line.record(line, p.read.Load()+1)
	if m, ok := errors.AsType[markerLine](err); ok {
		if m == "abort" {
			p.aborts++
		}
		return
	}
	if valueMissing {
		p.valueless++
	}
	if line.garbled {
		p.garbled++
	}
	p.read.Add(1)
	now := time.Now()
	p.mu.Lock()
	if !p.due.After(p.lastAck) {
		p.due = now
	}
	p.mu.Unlock()
	p.bytes.Add(int64(len(line.text)) + 1)
	if err != nil {
		p.done(nil, now, err)
		return
	}
	if p.o.line.key == "split" && r.Key == nil {
		p.unsplit.Add(1)
	}
	if p.o.partition >= 0 {
		r.Partition = int32(p.o.partition)
	}
	p.pending.Add(1)
	p.client.Produce(ctx, r, func(r *kgo.Record, err error) {
		p.done(r, now, err)
		p.pending.Done()
	})
}

// done records the outcome of a line that was read at due. r is nil if the line could not be parsed.
func (p *produceRun) done(r *kgo.Record, due time.Time, err error) {
	now := time.Now()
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
	if due.Before(p.lastAck) {
		due = p.lastAck
	}
	p.stall = max(p.stall, now.Sub(due))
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
	if p.lastAck.After(p.due) {
		return time.Since(p.lastAck)
	}
	return time.Since(p.due)
}

func (p *produceRun) summary() produceSummary {
	p.mu.Lock()
	defer p.mu.Unlock()
	return produceSummary{Read: p.read.Load(), Acked: p.acked.Load(), Failed: p.failed.Load(), Bytes: p.bytes.Load(),
		Seconds: time.Since(p.begin).Seconds(), LongestStall: p.stall.Seconds()}
}

func (p *produceRun) line(elapsed time.Duration, total int64) string {
	n, size := p.acked.Load(), p.bytes.Load()
	s := fmt.Sprintf("%s lines, %s/s", display.Thousands(n), display.Thousands(int64(float64(n)/elapsed.Seconds())))
	if total > 0 {
		share := float64(size) / float64(total)
		s = fmt.Sprintf("%s %3.0f %% %s", bar(share), min(share, 1)*100, s)
	}
	return s
}

// ackLog writes acknowledged records to --acks-file. add and close do nothing on a nil ackLog. close
// returns the first write error.
type ackLog struct {
	mu   sync.Mutex
	f    *os.File
	w    *bufio.Writer
	err  error
	stop func() // ends the periodic flushes
}

func openAcks(name string) (*ackLog, error) {
	if name == "" {
		return nil, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, fmt.Errorf("--acks-file: %w", err)
	}
	l := &ackLog{f: f, w: bufio.NewWriterSize(f, 64<<10)}
	l.stop = every(100*time.Millisecond, func(context.Context) { // for processes that tail the file
		l.mu.Lock()
		defer l.mu.Unlock()
		l.keep(l.w.Flush())
	})
	return l, nil
}

func (l *ackLog) keep(err error) {
	if l.err == nil {
		l.err = err
	}
}

func (l *ackLog) add(r *kgo.Record) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var b [64]byte
	line := strconv.AppendInt(b[:0], int64(r.Partition), 10)
	line = append(line, ' ')
	line = strconv.AppendInt(line, r.Offset, 10)
	line = append(line, ' ')
	line = append(line, ackKey(r.Key)...)
	_, err := l.w.Write(append(line, '\n'))
	l.keep(err)
}

// ackKey formats a key as one field: "-" for null, and quoted unless it is a plain word.
func ackKey(key []byte) string {
	if key == nil {
		return "-"
	}
	s := string(key)
	if s == "" || s == "-" || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == '"' || r == 0x7f || r == 0xFFFD }) {
		return strconv.Quote(s)
	}
	return s
}

func (l *ackLog) close() error {
	if l == nil {
		return nil
	}
	l.stop()
	l.keep(l.w.Flush())
	l.keep(l.f.Close())
	if l.err != nil {
		return fmt.Errorf("the acks file is incomplete: %w", l.err)
	}
	return nil
}
