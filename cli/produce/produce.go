// Package produce implements `barnabas produce`, which sends each line of its input as a record.
package produce

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const produceHelp = `Produce each line of the files, or of standard input, as one record.

The line ending (LF or CRLF) is not sent, and is optional on the last line. An empty line is a record with an empty value.
UTF-16 with a byte order mark is converted to UTF-8.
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
	connect.Brokers
	line                               lineFormat
	topic, acks, compression, acksFile string
	partition                          int64
	keepPartitions                     bool // use the partitions given in JSON input
	maxMessage, batch                  int32
	linger, timeout                    time.Duration
}

// Command returns the `produce` command.
func Command(stdin io.Reader, out *output.Printer) *cobra.Command {
	var o produceOptions
	var topics cmdline.TopicList
	cmd := &cobra.Command{
		Use:   "produce --topic TOPIC [FILE...]",
		Short: "Produce lines as records",
		Long:  produceHelp,
		Example: "  echo hello | barnabas produce --topic greetings\n" +
			"  barnabas produce --topic logs --key number --compression zstd /var/log/*.log",
		RunE: func(cmd *cobra.Command, files []string) error {
			if len(topics) != 1 {
				return cmdline.Usagef("exactly one --topic is required")
			}
			o.topic = topics[0]
			if err := o.line.resolve(cmd.Flags().Changed); err != nil {
				return err
			}
			if o.partition < -1 || o.partition > math.MaxInt32 {
				return cmdline.Usagef("--partition %d: use a partition number, or -1", o.partition)
			}
			o.keepPartitions = o.line.isJSON() && !cmd.Flags().Changed("partition")
			return produce(cmd.Context(), stdin, out, o, files)
		},
	}
	o.AddFlags(cmd)
	f := cmd.Flags()
	f.VarP(&topics, "topic", "t", "topic to write to")
	o.line.flags(cmd)
	f.Int64VarP(&o.partition, "partition", "p", -1, "partition to write to; -1: partition by key, or spread records without a key")
	f.StringVar(&o.acks, "acks", "all", "all, 1 or 0; with 1 or 0, records can be lost or duplicated")
	f.StringVar(&o.compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	f.Int32Var(&o.maxMessage, "max-message-bytes", 1000000,
		"maximum batch size; for long lines, raise it together with the topic's max.message.bytes")
	f.Int32Var(&o.batch, "buffer-records", 50000, "maximum number of unacknowledged records")
	f.DurationVar(&o.linger, "linger", 5*time.Millisecond, "how long to wait for more lines before a batch is sent")
	f.DurationVar(&o.timeout, "timeout", 0, "delivery timeout per record; 0: none")
	f.StringVar(&o.acksFile, "acks-file", "", "file that receives a line \"partition offset key\" for each acknowledged record")
	return cmd
}

// options converts the flags to client options.
func (o produceOptions) options() ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.topic),
		kgo.AllowAutoTopicCreation(),
		kgo.ProducerLinger(o.linger),
		kgo.ProducerBatchMaxBytes(o.maxMessage),
		kgo.MaxBufferedRecords(int(max(o.batch, 1))),
		kgo.MaxBufferedBytes(256 << 20),
		kgo.MetadataMinAge(50 * time.Millisecond),
	}
	switch o.acks {
	case "all", "-1":
	case "1":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, cmdline.Usagef("--acks %q: use all, 1 or 0", o.acks)
	}
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	codec, ok := codecs[o.compression]
	if !ok {
		return nil, cmdline.Usagef("--compression %q: use none, gzip, snappy, lz4 or zstd", o.compression)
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
	return opts, nil
}

// Summary is the result of `produce`.
type Summary struct {
	Read         int64   `json:"read"`
	Acked        int64   `json:"acked"`
	Failed       int64   `json:"failed"`
	Bytes        int64   `json:"bytes"`
	Seconds      float64 `json:"seconds"`
	LongestStall float64 `json:"longestStallSeconds"` // longest wait for an ack with records outstanding
}

func produce(ctx context.Context, stdin io.Reader, out *output.Printer, o produceOptions, files []string) error {
	opts, err := o.options()
	if err != nil {
		return err
	}
	in, total, closeAll, err := openInputs(stdin, files)
	if err != nil {
		return err
	}
	defer closeAll()
	acks, err := openAcks(o.acksFile)
	if err != nil {
		return err
	}
	if err := o.ping(ctx); err != nil { // fail early, because records are retried indefinitely by default
		return err
	}
	// franz-go takes connections that are closed at once for wrong security settings, and fails the records. After a
	// successful ping they mean an outage, such as behind a proxy.
	cl, err := o.Client(ctx, append(opts, kgo.AlwaysRetryEOF())...)
	if err != nil {
		return err
	}
	defer cl.Close()
	run := &produceRun{o: o, client: cl, acks: acks, begin: time.Now(), fatal: make(chan struct{})}
	stop := connect.ReportLongWaits(out.Stderr, cl, o.topic, true, run.ackWait)
	hideProgress := output.ShowProgress(out.Stderr, func(d time.Duration) string { return run.line(d, total) })
	err = run.sendAll(ctx, in)
	hideProgress()
	stop()
	if cerr := acks.close(); err == nil {
		err = cerr
	}
	if n := run.unsplit.Load(); n > 0 {
		fmt.Fprintf(out.Stderr, "warning: %s without the separator %q got a null key\n", display.Count(int(n), "line"), o.line.separator)
	}
	if run.valueless > 0 {
		fmt.Fprintf(out.Stderr, "warning: %s without \"value\" got a null value\n", display.Count(run.valueless, "line"))
	}
	if run.garbled > 0 {
		fmt.Fprintf(out.Stderr, "warning: %s may be garbled, beginning with line %d: the input looks like UTF-16 that is invalid or has no byte order mark, or like UTF-32; "+
			"save it as UTF-8\n",
			display.Count(run.garbled, "line"), run.firstGarbled)
	}
	if run.crFiles > 0 {
		fmt.Fprintf(out.Stderr, "warning: the first line of %s contains carriage returns (CR), which do not end a record: "+
			"convert CR line endings with tr '\\r' '\\n', or pass --keep-cr if they are data\n", display.Count(run.crFiles, "input"))
	}
	if run.aborts > 0 {
		fmt.Fprintf(out.Stderr, "warning: the input has %s, whose records were produced like all others\n",
			display.Count(run.aborts, "aborted transaction"))
	}
	s := run.summary()
	if out.IsJSON() {
		if jerr := out.JSON(s); err == nil {
			err = jerr
		}
	} else {
		fmt.Fprintf(out.Stderr, "%s written, %s failed, %.1f s, longest wait for an ack %.3f s\n",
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

// ping checks the addresses and security settings.
func (o produceOptions) ping(ctx context.Context) error {
	cl, err := o.Client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil {
		return fmt.Errorf("no broker is reachable: %w", err)
	}
	return checkAdvertised(ctx, cl)
}

// openInputs opens all files before the first line is sent; without files it is standard input.
// total is -1 when unknown. A file that does not end with a newline does not run into the next one.
func openInputs(stdin io.Reader, files []string) (in []io.Reader, total int64, closeAll func(), err error) {
	if len(files) == 0 {
		return []io.Reader{stdin}, -1, func() {}, nil
	}
	var open []*os.File
	closeAll = func() {
		for _, f := range open {
			f.Close()
		}
	}
	for _, name := range files {
		if name == "-" {
			in, total = append(in, stdin), -1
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
