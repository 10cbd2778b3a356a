// Package consume implements `barnabas consume`, which prints records as a simple consumer, a member
// of a consumer group, or a ZooKeeper-based consumer.
//
// The three modes are in simple.go, group.go and zookeeper.go. A simple consumer has no group, and reads a
// span, a range of offsets, in each partition. A mode returns errConsumeDone when it has printed all that was
// asked for, which is a success.
package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/records"
)

const consumeHelp = `Consume records and print one per line.

Without a group it runs as a simple consumer: it reads one partition (--partition) or all partitions from the given offset,
follows leader changes, and commits no offsets.

--until ends each partition before an offset, or where --offset would start for a time, so adjacent ranges have no record in
common and omit none. The start then defaults to earliest. The command waits for an end that lies ahead, unless you add --exit-at-end.

With --group it joins a consumer group and resumes from the group's committed offsets.

With --zookeeper it runs as a ZooKeeper-based consumer like those of Kafka 0.8 to 1.1 (range assignment), and commits offsets
to ZooKeeper. The group then defaults to "` + defaultGroup + `".

--format json adds keyBase64 or valueBase64 with the exact bytes where data is not valid UTF-8. A format string such as
'%p %o %k %v\n' takes %t topic, %p partition, %o offset, %d timestamp, %k key, %v value, %v{hex} and %h{%k=%v } headers.`

// defaultGroup is the group that `consume --zookeeper` joins without --group.
const defaultGroup = "default"

// consumeOptions are the flags of `consume`.
type consumeOptions struct {
	connect.Brokers
	topics                                                 cmdline.TopicList
	isolation, offset, until, zookeeper, group, id, format string
	partition                                              int32
	count, last                                            int64
	exitAtEnd, fromBeginning, noCommit                     bool
	streams                                                int
	fetchMax                                               int32
	commitEvery, sessionTimeout                            time.Duration
}

// Command returns the `consume` command.
func Command(out *output.Printer) *cobra.Command {
	var o consumeOptions
	cmd := &cobra.Command{
		Use:   "consume --topic TOPIC",
		Short: "Consume and print records",
		Long:  consumeHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas consume --topic greetings --offset earliest\n" +
			"  barnabas consume --topic logs --partition 3 --offset 1200 --count 10\n" +
			"  barnabas consume --topic logs --offset @2026-01-31T08:00:00Z --exit-at-end\n" +
			"  barnabas consume --topic logs --offset 2026-01-31T08:00 --until 2026-01-31T09:00\n" +
			"  barnabas consume --topic logs --group readers --from-beginning\n" +
			"  barnabas consume --topic logs --group readers --zookeeper localhost:2181",
		RunE: func(cmd *cobra.Command, _ []string) error { return consume(cmd, out, o) },
	}
	o.AddFlags(cmd)
	f := cmd.Flags()
	f.VarP(&o.topics, "topic", "t", "topic to read; may be repeated")
	f.StringVar(&o.isolation, "isolation-level", "",
		"read_committed or read_uncommitted (default: isolation.level in --command-config, or read_uncommitted)")
	f.StringVarP(&o.format, "format", "f", "value", "value, key-value, json, digest (length and CRC32 of the value), or a format string")
	f.Int64VarP(&o.count, "count", "n", 0, "exit after this many records; 0: no limit")
	f.Int32Var(&o.fetchMax, "fetch-max-bytes", 1<<20, "maximum bytes per partition in a fetch")

	f.Int32VarP(&o.partition, "partition", "p", -1, "without a group: partition to read; -1: all")
	f.StringVar(&o.offset, "offset", "latest",
		"without a group: start at an offset, earliest, latest, a date or time, @milliseconds, or a duration ago")
	f.StringVar(&o.until, "until", "", "without a group: exit before an offset, a date or time, @milliseconds, or a duration ago")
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
		for _, simple := range []string{"partition", "offset", "until", "last", "exit-at-end"} {
			cmd.MarkFlagsMutuallyExclusive(group, simple)
		}
	}
	return cmd
}

const readCommitted, readUncommitted = "read_committed", "read_uncommitted"

func (o consumeOptions) isolationLevel() kgo.Opt {
	if o.isolation == readCommitted {
		return kgo.FetchIsolationLevel(kgo.ReadCommitted())
	}
	return kgo.FetchIsolationLevel(kgo.ReadUncommitted())
}

// errConsumeDone stops a consumer that has satisfied --count, --until or --exit-at-end.
var errConsumeDone = records.ErrLimitReached

// heapBallast is the size of an allocation that is never touched, and so occupies no memory. It allows as much
// more garbage between collections. A consumer keeps so little that it would otherwise collect every few fetches.
const heapBallast = 16 << 20

func consume(cmd *cobra.Command, out *output.Printer, o consumeOptions) error {
	if len(o.topics) == 0 {
		return cmdline.Usagef("--topic is required")
	}
	if o.last < 0 {
		return cmdline.Usagef("--last %d: use 0 or more", o.last)
	}
	if o.until == "" && cmd.Flags().Changed("until") { // an unset variable must not make a script read for ever
		return cmdline.Usagef("--until is empty: use an offset or a time")
	}
	if o.partition < -1 {
		return cmdline.Usagef("--partition %d: use a partition number, or -1 for all", o.partition)
	}
	for _, f := range []struct {
		ignored, because string
		applies          bool
	}{
		{"bootstrap-server", "zookeeper", o.zookeeper != ""},
		{"auto-commit-interval", "no-commit", o.noCommit},
		{"output", "format", out.IsJSON() && o.format != "json" && o.format != "digest"},
	} {
		if f.applies && cmd.Flags().Changed(f.ignored) && cmd.Flags().Changed(f.because) {
			fmt.Fprintf(out.Stderr, "warning: ignoring --%s because of --%s\n", f.ignored, f.because)
		}
	}
	who, err := connect.ReadAccount(o.Config)
	if err != nil {
		return err
	}
	if o.isolation = cmp.Or(o.isolation, who.Settings["isolation.level"], readUncommitted); o.isolation != readCommitted && o.isolation != readUncommitted {
		return cmdline.Usagef("isolation level %q: use %s or %s", o.isolation, readCommitted, readUncommitted)
	}
	if o.zookeeper == "" {
		for _, flag := range []string{"streams", "consumer-id"} {
			if cmd.Flags().Changed(flag) {
				return cmdline.Usagef("--%s requires --zookeeper", flag)
			}
		}
		if o.group == "" {
			for _, flag := range []string{"no-commit", "session-timeout", "auto-commit-interval"} {
				if cmd.Flags().Changed(flag) {
					return cmdline.Usagef("--%s requires --group", flag)
				}
			}
			hasOnlyEnd := o.until != "" && !cmd.Flags().Changed("offset")
			if o.fromBeginning || hasOnlyEnd { // the former as in Kafka's console consumer
				o.offset = "earliest"
			}
		}
	}
	if out.IsJSON() && !cmd.Flags().Changed("format") {
		o.format = "json"
	}
	print, err := records.NewPrinter(out.Data(), o.format, o.count)
	if err != nil {
		return err
	}
	ctx, stop := untilPipeCloses(cmd.Context(), out.Data())
	defer stop()
	defer runtime.KeepAlive(make([]byte, heapBallast))
	switch {
	case o.zookeeper != "":
		err = consumeInZooKeeperGroup(ctx, out.Stderr, o, print)
	case o.group != "":
		err = consumeInGroup(ctx, out.Stderr, o, print)
	default:
		err = consumeSimple(ctx, out.Stderr, o, print)
	}
	// If ctx has ended but the command's context has not, the reader of the output has gone, as head does.
	// That counts only if records were still to be printed and nothing else has failed.
	if ctx.Err() != nil && cmd.Context().Err() == nil && !print.LimitReached() && (err == nil || errors.Is(err, context.Canceled)) {
		err = context.Cause(ctx) // the pipe was closed
	}
	if ferr := print.Close(); err == nil || errors.Is(err, errConsumeDone) {
		err = ferr
	}
	if errors.Is(err, context.Canceled) && cmd.Context().Err() != nil {
		return nil // Ctrl-C is the normal way to stop a consumer
	}
	return err
}
