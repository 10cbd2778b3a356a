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

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

const verifyHelp = `Put clients of every kind on a cluster for some time, and judge it by what they saw.

Idempotent and transactional producers write; groups by each protocol read; offsets are committed and fetched; a topic is
compacted, and others are made and deleted. With --zookeeper an old consumer group reads too, and znodes are written
and watched. Meanwhile brokers may be killed, frozen, cut off or upgraded, by you or by chance.

At the end the cluster must be well again. Then each kind of client must go on. Everything that was acknowledged must be
there, once and in order, and every group must have received it. One more producer has acks=1: what it loses is only counted.
The cluster may be barnabas or Apache Kafka.

The names of topics, groups and transactional ids begin with verify-. They are removed when all is well.
Exit code 1: a promise was broken, or the load could not begin.`

func (a *app) verifyCommand() *cobra.Command {
	var b brokers
	var o verify.Options
	var last time.Duration
	cmd := &cobra.Command{Use: "verify", Short: "Judge a cluster under load", Long: verifyHelp, Args: cobra.NoArgs,
		Example: "  barnabas verify --time 1m\n  barnabas verify -b host:9092 --zookeeper host:2181 --time 10m",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Rate < 1 || o.Partitions < 1 || last <= 0 {
				return usagef("--rate, --partitions and --time are at least 1")
			}
			if o.Brokers = splitList(b.list); len(o.Brokers) == 0 {
				return usagef("--bootstrap-server names no broker")
			}
			if o.Client, err = security(b.config); err != nil {
				return err
			}
			return a.verify(cmd.Context(), o, last)
		}}
	b.flag(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.ZooKeeper, "zookeeper", "z", "", "ZooKeeper servers, host:port,...[/chroot]: clients of ZooKeeper take part")
	f.DurationVar(&last, "time", time.Minute, "how long the load lasts; Ctrl-C ends it earlier")
	f.IntVar(&o.Rate, "rate", 200, "records a second of each of the two producers")
	f.Int32VarP(&o.Partitions, "partitions", "p", 6, "partitions of the topics")
	f.Int16VarP(&o.Replicas, "replication-factor", "r", 0, "replicas of the topics; 0: three, or as many as there are brokers")
	f.Uint64Var(&o.Seed, "seed", rand.Uint64()>>32, "of what the clients choose")
	return cmd
}

func (a *app) verify(ctx context.Context, o verify.Options, last time.Duration) error {
	whole := context.WithoutCancel(ctx) // what Ctrl-C ends is judged all the same
	allowed, refuse := context.WithCancelCause(whole)
	defer refuse(nil)
	complaints := &verify.Complaints{Refused: refuse}
	o.Log = slog.New(complaints)
	screen := verify.NewScreen(a.Err)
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
	screen.Say("the load ends; a cluster that is not well is given some minutes")
	v, err := run.Finish(whole)
	undraw()
	if err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: err.Error()})
	}
	if len(v.Faults) > 0 {
		for _, line := range complaints.Last() {
			screen.Say("the last time that %s", line)
		}
	}
	if a.output == "json" {
		v.Final, v.Acks = nil, nil
		err = a.json(v)
	} else {
		_, err = fmt.Fprintln(a.Out, v)
	}
	if err == nil && len(v.Faults) > 0 {
		err = fmt.Errorf("the cluster broke promises; the seed was %d", o.Seed)
	}
	return err
}

// draw shows each second how the load goes.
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

// adviseVerify says what to do when the load cannot begin.
func adviseVerify(err error, seed uint64) error {
	switch name := verify.Name(seed); {
	case errors.Is(err, kerr.TopicAlreadyExists):
		return fmt.Errorf("%w A run with this seed is under way, or has failed. Take another seed, or delete the topics, groups and znodes that begin with %s", err, name)
	case errors.Is(err, kerr.InvalidReplicationFactor):
		return fmt.Errorf("%w Leave out --replication-factor, or start more brokers", err)
	case verify.IsRefusal(err):
		return fmt.Errorf("%w\nverify needs all rights on the topics, groups and transactional ids that begin with verify-", err)
	}
	return err
}
