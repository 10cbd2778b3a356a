// Command churn checks that the resource use of a three-node cluster levels off while clients, groups
// and topics come and go. The first third of a run fills caches and retention windows, and the
// verdict compares the other two. It needs Linux. Run it with `make bench-churn`.
//
// Beside a steady producer and consumer, short-lived clients use unique client IDs, transactional IDs, groups and
// topics. Half of them drop their connections instead of closing. A median is level if it grew by at most 5% plus
// a fixed margin (gauges.go), so a slower leak would pass. The run does not reach these bounds:
//   - The metadata keeps the IDs of the last 10,000 deleted topics, and brokers up to 20,000 names. They grow
//     throughout the run, within the margins of the heap and the snapshots.
//   - Each node's client history keeps 4,000 clients, and its charts one hour for each topic and group.
//   - By default, 32 MiB of Raft log are retained behind a snapshot. The run takes a snapshot after each MiB.
//   - The two files of the commit journal keep the size of their busiest period (docs/dev/design/journal.md#operation).
//   - Share group offsets and persistent znodes never expire, as in Kafka and ZooKeeper. The load deletes its own.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// settings make all that can expire do so within about three minutes.
var settings = launch.Settings{
	"offsets.retention.minutes":           "1",
	"offsets.retention.check.interval.ms": "5000",
	"offsets.topic.num.partitions":        "3",
	"producer.id.expiration.ms":           "20000",
	"transactional.id.expiration.ms":      "20000",
	"group.consumer.session.timeout.ms":   fmt.Sprint(sessionTimeout.Milliseconds()),
	"group.share.session.timeout.ms":      fmt.Sprint(sessionTimeout.Milliseconds()),
	"log.roll.ms":                         "10000",
	"log.retention.ms":                    "60000",
	"log.retention.check.interval.ms":     "5000",
	"log.segment.delete.delay.ms":         "10000",
	"log.cleaner.backoff.ms":              "5000",
	"log.cleaner.delete.retention.ms":     "10000",
	"log.cleaner.min.cleanable.ratio":     "0.1",

	"metadata.log.max.record.bytes.between.snapshots": "1048576",

	// A busy machine should not cause failovers.
	"broker.session.timeout.ms":    "10000",
	"cluster.heartbeat.timeout.ms": "2000",
}

var (
	bin      = flag.String("bin", "bin/barnabas", "the barnabas binary")
	length   = flag.Duration("time", 30*time.Minute, "length of the run; caches take 10 minutes to fill at -rate 1, which must fit into a third")
	rate     = flag.Float64("rate", 1, "multiplier of all churn rates, 0.1 to 100")
	profiles = flag.String("profiles", "", "save each node's last heap and goroutine profiles of each third in this directory")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "churn:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	if valid := *length > 0 && *rate >= 0.1 && *rate <= 100; !valid {
		return errors.New("-time must be positive, and -rate between 0.1 and 100")
	}
	if *profiles != "" {
		if err := os.MkdirAll(*profiles, 0o755); err != nil {
			return err
		}
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	c, err := launch.Start(ctx, launch.Barnabas{Binary: *bin, Settings: settings})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	l, err := newLoad(ctx, c)
	if err != nil {
		return err
	}
	defer l.admin.Close()

	stop := l.start(ctx)
	var thirds [3]period
	for i := range thirds {
		thirds[i] = period{observe(ctx, l, i+1), l.takeCounts()}
	}
	records, err := stop()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	tables, failure := verdict(thirds[1], thirds[2])
	fmt.Print("\n", tables)
	if err := errors.Join(err, failure); err != nil {
		return err
	}
	fmt.Printf("Resource use leveled off, and all %d acknowledged records of the steady producer were read in order.\n", records)
	return nil
}

// observe takes and prints the samples of one third of the run.
func observe(ctx context.Context, l *load, third int) (samples []sample) {
	window, cancel := context.WithTimeout(ctx, *length/3)
	defer cancel()
	// 17 s by default, which is not in step with any of the broker's periodic jobs.
	for clock.Sleep(window, max(*length/106, 3*time.Second)) {
		s, err := takeSample(ctx, l, third)
		if err != nil {
			logf("sample failed: %v", err)
			continue
		}
		logf("third %d: %v", third, s)
		samples = append(samples, s)
	}
	return samples
}

func logf(format string, a ...any) {
	fmt.Println(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, a...))
}
