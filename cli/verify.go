package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

const verifyHelp = `Run a mixed client workload against a cluster and verify its guarantees.

The workload has idempotent and transactional producers, consumer groups of each protocol, offset commits and fetches, compaction,
and topic creation and deletion. --zookeeper adds a ZooKeeper-based consumer group, znode writes and watches. During the run you
may kill, pause, partition or upgrade brokers.

At the end the cluster must be healthy again and every client must make progress. Every acknowledged record must be present,
exactly once and in order, and every group must have received it. Losses of an additional acks=1 producer are only counted.
The cluster may be barnabas or Apache Kafka.

Topics, groups and transactional IDs have the prefix verify- and are removed after a successful run.
Exit status 1 means that a guarantee was violated or the workload could not start.`

func (a *app) verifyCommand() *cobra.Command {
	var b connect.Brokers
	var o verify.Options
	var last time.Duration
	cmd := &cobra.Command{
		Use:     "verify",
		Short:   "Verify a cluster's guarantees under load",
		Long:    verifyHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas verify --time 1m\n  barnabas verify -b host:9092 --zookeeper host:2181 --time 10m",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Rate < 1 || o.Partitions < 1 || last <= 0 {
				return usagef("--rate, --partitions and --time must be at least 1")
			}
			if o.Brokers = cmdline.SplitList(b.List); len(o.Brokers) == 0 {
				return usagef("--bootstrap-server is empty")
			}
			if o.Client, err = connect.SecurityOptions(cmd.Context(), b.Config); err != nil {
				return err
			}
			o.Dial = machine.Dialer(connect.NetworkOf(cmd.Context()), connect.KafkaDialTimeout, nil)
			return runVerify(cmd.Context(), a.out, o, last)
		},
	}
	b.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.ZooKeeper, "zookeeper", "z", "", "also run ZooKeeper clients against these servers, host:port,...[/chroot]")
	f.DurationVar(&last, "time", time.Minute, "duration of the workload; Ctrl-C ends it early")
	f.IntVar(&o.Rate, "rate", 200, "records per second for each of the two producers")
	f.Int32VarP(&o.Partitions, "partitions", "p", 6, "number of partitions per topic")
	f.Int16VarP(&o.Replicas, "replication-factor", "r", 0, "replication factor; 0: three, or the number of brokers if there are fewer")
	f.Uint64Var(&o.Seed, "seed", rand.Uint64()>>32, "random seed of the workload")
	f.Lookup("seed").DefValue = "random"
	return cmd
}

func runVerify(ctx context.Context, out *output.Printer, o verify.Options, last time.Duration) error {
	whole := context.WithoutCancel(ctx) // a run ended by Ctrl-C is still checked
	allowed, refuse := context.WithCancelCause(whole)
	defer refuse(nil)
	complaints := &verify.Complaints{Refused: refuse}
	o.Log = slog.New(complaints)
	screen := verify.NewScreen(out.Stderr)
	screen.Say("seed %d: clients write and read %s-... for %v", o.Seed, verify.Name(o.Seed), last)
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	run, err := verify.Start(starting, whole, o)
	cancel()
	if err != nil {
		return adviseVerify(err, o.Seed)
	}
	screen.Begin()
	undraw := draw(screen, run)
	select {
	case <-ctx.Done():
	case <-time.After(last):
	case <-allowed.Done():
		undraw()
		run.Abandon(whole)
		return adviseVerify(context.Cause(allowed), o.Seed)
	}
	screen.Say("workload finished; waiting up to a few minutes for the cluster to be healthy")
	v, err := run.Finish(whole)
	undraw()
	if err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: err.Error()})
	}
	if len(v.Faults) > 0 {
		for _, line := range complaints.Last() {
			screen.Say("last occurrence: %s", line)
		}
	}
	if out.IsJSON() {
		v.Final, v.Acks = nil, nil
		err = out.JSON(v)
	} else {
		_, err = fmt.Fprintln(out.Stdout, v)
	}
	if err == nil && len(v.Faults) > 0 {
		err = fmt.Errorf("the cluster violated its guarantees; the seed was %d", o.Seed)
	}
	return err
}

// draw shows the workload's progress every second until undraw is called.
func draw(screen *verify.Screen, run *verify.Run) (undraw func()) {
	done := make(chan struct{})
	go func() {
		var before verify.Numbers
		for tick := time.Tick(time.Second); ; {
			select {
			case <-done:
				return
			case <-tick:
				now := run.Numbers()
				screen.Draw(now.Line(before, time.Second))
				before = now
			}
		}
	}()
	return func() {
		done <- struct{}{}
		screen.Clear()
	}
}

// adviseVerify adds a remedy to an error that prevents the workload from running.
func adviseVerify(err error, seed uint64) error {
	switch name := verify.Name(seed); {
	case errors.Is(err, kerr.TopicAlreadyExists):
		return fmt.Errorf("%w A run with this seed is in progress or has failed. "+
			"Use another seed, or delete the topics, groups and znodes with the prefix %s", err, name)
	case errors.Is(err, kerr.InvalidReplicationFactor):
		return fmt.Errorf("%w Omit --replication-factor, or start more brokers", err)
	case verify.IsRefusal(err):
		return fmt.Errorf("%w\nverify requires all permissions on topics, groups and transactional IDs with the prefix verify-", err)
	}
	return err
}
