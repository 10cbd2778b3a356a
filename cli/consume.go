package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/cli/zkimport"
	"github.com/barnabas-mq/barnabas/internal/request"
)

const consumeHelp = `Consume records and print one per line.

Without a group it runs as a simple consumer: it reads one partition (--partition) or all partitions from the given offset,
follows leader changes, and commits no offsets.

With --group it joins a consumer group and resumes from the group's committed offsets.

With --zookeeper it runs as a ZooKeeper-based consumer like those of Kafka 0.8 to 1.1 (range assignment), and commits offsets
to ZooKeeper. The group then defaults to "` + defaultGroup + `".

--format json adds keyBase64 or valueBase64 with the exact bytes where data is not valid UTF-8. A format string such as
'%p %o %k %v\n' takes %t topic, %p partition, %o offset, %d timestamp, %k key, %v value, %v{hex} and %h{%k=%v } headers.`

// defaultGroup is the group that `consume --zookeeper` joins without --group.
const defaultGroup = "default"

// consumeOptions are the flags of `consume`.
type consumeOptions struct {
	brokers
	topics                                          topicList
	isolation, offset, zookeeper, group, id, format string
	partition                                       int32
	count, last                                     int64
	exitAtEnd, fromBeginning, noCommit              bool
	streams                                         int
	fetchMax                                        int32
	commitEvery, sessionTimeout                     time.Duration
}

func (a *app) consumeCommand() *cobra.Command {
	var o consumeOptions
	cmd := &cobra.Command{Use: "consume --topic TOPIC", Short: "Consume and print records", Long: consumeHelp, Args: cobra.NoArgs,
		Example: "  barnabas consume --topic greetings --offset earliest\n" +
			"  barnabas consume --topic logs --partition 3 --offset 1200 --count 10\n" +
			"  barnabas consume --topic logs --offset @2026-01-31T08:00:00Z --exit-at-end\n" +
			"  barnabas consume --topic logs --group readers --from-beginning\n" +
			"  barnabas consume --topic logs --group readers --zookeeper localhost:2181",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.consume(cmd, o) }}
	o.flag(cmd)
	f := cmd.Flags()
	f.VarP(&o.topics, "topic", "t", "topic to read; may be repeated")
	f.StringVar(&o.isolation, "isolation-level", "", "read_committed or read_uncommitted (default: isolation.level in --command-config, or read_uncommitted)")
	f.StringVarP(&o.format, "format", "f", "value", "value, key-value, json, digest (length and CRC32 of the value), or a format string")
	f.Int64VarP(&o.count, "count", "n", 0, "exit after this many records; 0: no limit")
	f.Int32Var(&o.fetchMax, "fetch-max-bytes", 1<<20, "maximum bytes per partition in a fetch")

	f.Int32VarP(&o.partition, "partition", "p", -1, "without a group: partition to read; -1: all")
	f.StringVar(&o.offset, "offset", "latest", "without a group: start at an offset, earliest, latest, a date or time, @milliseconds, or a duration ago")
	f.Int64Var(&o.last, "last", 0, "without a group: start with the last N records of each partition")
	f.BoolVarP(&o.exitAtEnd, "exit-at-end", "e", false, "without a group: exit at the end offsets found at startup")

	f.StringVarP(&o.group, "group", "g", "", "consumer group to join")
	f.BoolVar(&o.fromBeginning, "from-beginning", false, "start at the earliest offset, unless the group has a committed offset")
	f.DurationVar(&o.commitEvery, "auto-commit-interval", 0, "interval between offset commits (default 5s, with --zookeeper 1m)")
	f.BoolVar(&o.noCommit, "no-commit", false, "do not commit offsets")
	f.DurationVar(&o.sessionTimeout, "session-timeout", 0, "group session timeout (default 45s, with --zookeeper 6s)")
	f.StringVarP(&o.zookeeper, "zookeeper", "z", "", "join a ZooKeeper-based group through these servers, host:port,...[/chroot]")
	f.IntVar(&o.streams, "streams", 1, "with --zookeeper: number of consumer streams")
	f.StringVar(&o.id, "consumer-id", "", "with --zookeeper: consumer ID (default: host, time and a random suffix)")
	cmd.MarkFlagsMutuallyExclusive("from-beginning", "offset", "last")
	for _, group := range []string{"group", "zookeeper"} {
		for _, simple := range []string{"partition", "offset", "last", "exit-at-end"} {
			cmd.MarkFlagsMutuallyExclusive(group, simple)
		}
	}
	a.completeFlag(cmd, "format", cobra.FixedCompletions([]string{"value", "key-value", "json", "digest"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

const readCommitted, readUncommitted = "read_committed", "read_uncommitted"

func (o consumeOptions) isolationLevel() kgo.Opt {
	if o.isolation == readCommitted {
		return kgo.FetchIsolationLevel(kgo.ReadCommitted())
	}
	return kgo.FetchIsolationLevel(kgo.ReadUncommitted())
}

// errConsumeDone stops a consumer that has satisfied --count or --exit-at-end.
var errConsumeDone = errors.New("enough")

func (a *app) consume(cmd *cobra.Command, o consumeOptions) error {
	if len(o.topics) == 0 {
		return usagef("--topic is required")
	}
	if o.last < 0 {
		return usagef("--last %d: use 0 or more", o.last)
	}
	if o.partition < -1 {
		return usagef("--partition %d: use a partition number, or -1 for all", o.partition)
	}
	for _, f := range []struct {
		ignored, because string
		applies          bool
	}{{"bootstrap-server", "zookeeper", o.zookeeper != ""}, {"auto-commit-interval", "no-commit", o.noCommit}, {"output", "format", a.output == "json" && o.format != "json" && o.format != "digest"}} {
		if f.applies && cmd.Flags().Changed(f.ignored) && cmd.Flags().Changed(f.because) {
			fmt.Fprintf(a.Err, "warning: ignoring --%s because of --%s\n", f.ignored, f.because)
		}
	}
	who, err := readAccount(o.config)
	if err != nil {
		return err
	}
	if o.isolation = cmp.Or(o.isolation, who.settings["isolation.level"], readUncommitted); o.isolation != readCommitted && o.isolation != readUncommitted {
		return usagef("isolation level %q: use %s or %s", o.isolation, readCommitted, readUncommitted)
	}
	if o.zookeeper == "" {
		for _, flag := range []string{"streams", "consumer-id"} {
			if cmd.Flags().Changed(flag) {
				return usagef("--%s requires --zookeeper", flag)
			}
		}
		if o.group == "" {
			for _, flag := range []string{"no-commit", "session-timeout", "auto-commit-interval"} {
				if cmd.Flags().Changed(flag) {
					return usagef("--%s requires --group", flag)
				}
			}
			if o.fromBeginning {
				o.offset = "earliest" // as in Kafka's console consumer
			}
		}
	}
	if a.output == "json" && !cmd.Flags().Changed("format") {
		o.format = "json"
	}
	print, err := newPrinter(a.Out, o.format, o.count)
	if err != nil {
		return err
	}
	ctx, stop := untilPipeCloses(cmd.Context(), a.Out)
	defer stop()
	switch {
	case o.zookeeper != "":
		err = a.consumeByZooKeeper(ctx, o, print)
	case o.group != "":
		err = a.consumeByKafka(ctx, o, print)
	default:
		err = a.consumeSimple(ctx, o, print)
	}
	if ctx.Err() != nil && cmd.Context().Err() == nil && !print.limitReached() && (err == nil || errors.Is(err, context.Canceled)) {
		err = context.Cause(ctx) // the pipe was closed
	}
	if ferr := print.close(); err == nil || errors.Is(err, errConsumeDone) {
		err = ferr
	}
	if errors.Is(err, context.Canceled) && cmd.Context().Err() != nil {
		return nil // Ctrl-C is the normal way to stop a consumer
	}
	return err
}

// consumeByZooKeeper consumes as a member of a ZooKeeper-based group.
func (a *app) consumeByZooKeeper(ctx context.Context, o consumeOptions, print *printer) error {
	if o.streams < 1 {
		return usagef("--streams %d: must be at least 1", o.streams)
	}
	if o.group == "" {
		o.group = defaultGroup
		fmt.Fprintf(a.Err, "no --group given; joining the group %q\n", o.group)
	}
	who, err := readAccount(o.config)
	if err != nil {
		return err
	}
	secure, err := securityOptions(ctx, o.config)
	if err != nil {
		return err
	}
	streams := map[string]int{}
	for _, topic := range o.topics {
		streams[topic] = o.streams
	}
	ctx, stop := context.WithCancelCause(ctx)
	cancel := func() { stop(nil) }
	defer cancel()
	c, err := zkconsumer.New(zkconsumer.Config{
		Hosts: who.zooKeeperHosts(), Protocol: who.protocol, Security: append(secure, o.isolationLevel()),
		Dial: who.dialZooKeeper(ctx, func(err error) {
			if errors.Is(err, zkimport.ErrLogin) {
				stop(err)
			}
		}),
		ZooKeeper: o.zookeeper, Group: o.group, Topics: streams, ID: o.id,
		SessionTimeout: cmp.Or(o.sessionTimeout, 6*time.Second), AutoCommitInterval: cmp.Or(o.commitEvery, time.Minute), DisableAutoCommit: o.noCommit,
		FromStart: o.fromBeginning, FetchMaxBytes: o.fetchMax, Flush: print.flush,
		Handle: func(_ context.Context, _ int, r *kgo.Record) error {
			err := print.record(r)
			if print.limitReached() {
				cancel() // not an error: the last record counts as consumed
			}
			return err
		},
		Log: slog.New(slog.NewTextHandler(a.Err, nil)),
	})
	if err != nil {
		return Usage(err)
	}
	if err = c.Run(ctx); errors.Is(context.Cause(ctx), zkimport.ErrLogin) {
		return context.Cause(ctx)
	}
	return err
}

// printer writes records in one of the formats. Lines are flushed ten times a second, and at once
// when it is closed.
type printer struct {
	mu     sync.Mutex
	w      *bufio.Writer
	write  func(w *bufio.Writer, r *kgo.Record) error
	left   int64  // records left to print; negative for no limit
	stop   func() // ends the periodic flushes
	failed error
}

func newPrinter(w io.Writer, format string, count int64) (*printer, error) {
	formats := map[string]func(*bufio.Writer, *kgo.Record) error{
		"value": printValue, "key-value": printKeyValue, "json": printJSON, "digest": printDigest,
	}
	p := &printer{w: bufio.NewWriterSize(w, 64<<10), write: formats[format], left: count}
	if strings.Contains(format, "%") {
		layout, err := kgo.NewRecordFormatter(format)
		if err != nil {
			return nil, usagef("--format %q: %w", format, err)
		}
		p.write = func(w *bufio.Writer, r *kgo.Record) error {
			_, err := w.Write(layout.AppendRecord(w.AvailableBuffer(), r))
			return err
		}
	}
	if p.write == nil {
		return nil, usagef("--format %q: use value, key-value, json, digest or a format string", format)
	}
	if count < 0 {
		return nil, usagef("--count %d: use 0 or more", count)
	}
	if count == 0 {
		p.left = -1
	}
	p.stop = every(100*time.Millisecond, func(context.Context) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if err := p.w.Flush(); p.failed == nil {
			p.failed = err
		}
	})
	return p, nil
}

// record prints r, or returns errConsumeDone if the limit has already been reached.
func (p *printer) record(r *kgo.Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed != nil {
		return fmt.Errorf("write the output: %w", p.failed)
	}
	if p.left == 0 {
		return errConsumeDone
	}
	if err := p.write(p.w, r); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	p.left--
	return nil
}

// flush writes all buffered output.
func (p *printer) flush() error {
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

// limitReached reports whether --count records have been printed.
func (p *printer) limitReached() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.left == 0
}

func (p *printer) close() error {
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
	_, err := fmt.Fprintf(w, "{\"partition\":%d,\"offset\":%d,\"key\":%s,\"len\":%d,\"crc\":%d}\n", r.Partition, r.Offset, key, n, crc32.ChecksumIEEE(r.Value))
	return err
}

// startAt is a parsed --offset.
type startAt struct {
	kind  byte  // 'n' number, 'e' earliest, 'l' latest, 't' time
	value int64 // the offset, or milliseconds since 1970
}

func parseOffset(v string) (startAt, error) {
	if n, err := strconv.ParseUint(v, 10, 63); err == nil {
		return startAt{'n', int64(n)}, nil
	}
	place, err := request.ParsePlace(v, time.Now())
	switch {
	case err != nil:
		return startAt{}, usagef("--offset %w", err)
	case place.Time == request.Earliest:
		return startAt{kind: 'e'}, nil
	case place.Time == request.Latest:
		return startAt{kind: 'l'}, nil
	}
	return startAt{'t', place.Time}, nil
}
