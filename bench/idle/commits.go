package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// commitRestarts commits offsets in ten stages. After each it kills all nodes and measures the time until they serve the last commits again.
// The stages end at different distances from a snapshot, which decides how much of the log is replayed.
func commitRestarts(ctx context.Context, c *launch.Cluster, offsets, groups int) error {
	const stages = 10
	each := int64(max(offsets/stages/groups/partitions, 1)) // requests per group and stage
	for last := each; last <= stages*each; last += each {
		if err := eachGroup(c, groups, func(a *kadm.Client, group string) (err error) {
			for at := last - each + 1; at <= last && err == nil; at++ {
				var commit kadm.Offsets
				for p := range int32(partitions) {
					commit.AddOffset(name(0), p, at, -1)
				}
				err = a.CommitAllOffsets(ctx, group, commit)
			}
			return err
		}); err != nil {
			return err
		}
		if err := c.Kill(); err != nil {
			return err
		}
		began := time.Now()
		if err := c.Restart(ctx); err != nil {
			return err
		}
		if err := awaitLeaders(ctx, c); err != nil {
			return err
		}
		if err := eachGroup(c, groups, func(a *kadm.Client, group string) error {
			all, err := a.FetchOffsets(ctx, group)
			if got, _ := all.Lookup(name(0), 0); err == nil && got.At != last {
				return fmt.Errorf("%s is at offset %d after the restart, but committed %d", group, got.At, last)
			}
			return err
		}); err != nil {
			return err
		}
		fmt.Printf("%-34s %v (goal 3s)\n", fmt.Sprintf("restart after %d offsets", int(last)*groups*partitions), time.Since(began).Round(10*time.Millisecond))
	}
	return nil
}

// eachGroup runs do for all groups concurrently, each with its own client.
func eachGroup(c *launch.Cluster, groups int, do func(*kadm.Client, string) error) error {
	errs := make([]error, groups)
	var running sync.WaitGroup
	for i := range groups {
		running.Go(func() {
			a, err := kadm.NewOptClient(
				kgo.SeedBrokers(c.Brokers...),
				kgo.RequestRetries(500),
				kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
			)
			if errs[i] = err; err == nil {
				defer a.Close()
				errs[i] = do(a, fmt.Sprint("group-", i))
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}
