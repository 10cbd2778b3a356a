package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const restartTableHead = `| Workload | System | Longest wait of a record in each round, ms |
|---|---|---|
`

// restartRound is long enough for a node to stop, to start and to lead its partitions again.
const restartRound = 15 * time.Second

// clientBackoff is the Java client's retry.backoff.ms. By default franz-go refreshes its metadata at most
// every 5 s, and the round would measure that.
const clientBackoff = 100 * time.Millisecond

// restartUnderLoad is fixedRate with a clean restart of one node, a different one in each round.
func restartUnderLoad(ctx context.Context, b *bench, s *side) (result, error) {
	return withOpenLoop(ctx, b, s, func(loop openLoop) (result, error) {
		restarted := make(chan error, 1)
		go func() {
			time.Sleep(time.Second)
			restarted <- s.restart(ctx, len(s.results)%nodes, s.data.name)
		}()
		start := time.Now()
		took, err := loop.run(ctx, restartRound)
		rate := float64(len(took)) / time.Since(start).Seconds()
		if len(restarted) == 0 {
			err = errors.Join(err, fmt.Errorf("the restart outlasted the round of %v", restartRound))
		}
		if err = errors.Join(err, <-restarted); err != nil {
			return result{}, err
		}
		slices.Sort(took)
		return result{rate: rate, p50: took[len(took)/2], p99: took[len(took)*99/100], longest: slices.Max(took)}, nil
	}, kgo.MetadataMinAge(clientBackoff), kgo.RetryBackoffFn(func(int) time.Duration { return clientBackoff }))
}

// restart restarts a node, and returns its partitions to it once it is in sync, as a rolling restart does.
func (s system) restart(ctx context.Context, node int, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if err := s.RestartNode(node); err != nil {
		return err
	}
	return s.admin(func(a *kadm.Client) error {
		for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
			m, err := a.Metadata(ctx, topic)
			inSync, moved := err == nil && len(m.Topics[topic].Partitions) > 0, kadm.TopicsSet{}
			for _, p := range m.Topics[topic].Partitions {
				inSync = inSync && len(p.ISR) == nodes
				if inSync && p.Leader != p.Replicas[0] {
					moved.Add(topic, p.Partition)
				}
			}
			if !inSync {
				continue
			}
			if len(moved) == 0 {
				return nil
			}
			if _, err := a.ElectLeaders(ctx, kadm.ElectPreferredReplica, moved); err != nil {
				return err
			}
		}
		return fmt.Errorf("node %d does not lead its partitions again: %w", node+1, ctx.Err())
	})
}

func restartRow(s *side) string {
	var millis []int64
	for _, r := range s.results {
		millis = append(millis, r.longest.Milliseconds())
	}
	return fmt.Sprintf("| %s | %s | %d |\n", s.name, s.Name, millis)
}
