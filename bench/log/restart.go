package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const restartTableHead = `| Workload | System | Longest wait of a record in each round, ms |
|---|---|---|
`

// restartRound is long enough for a node to stop, to start and to lead its partitions again.
const restartRound = 25 * time.Second

// restartUnderLoad is fixedRate with a clean restart of one node, a different one in each round.
func restartUnderLoad(ctx context.Context, b *bench, s *side) (result, error) {
	return withOpenLoop(ctx, b, s, func(loop openLoop) (result, error) {
		restarted := make(chan error, 1)
		go func() {
			time.Sleep(time.Second)
			restarted <- s.RestartNode(len(s.results) % nodes)
		}()
		start := time.Now()
		took, err := loop.run(ctx, restartRound)
		rate := float64(len(took)) / time.Since(start).Seconds()
		if err = errors.Join(err, <-restarted); err != nil {
			return result{}, err
		}
		slices.Sort(took)
		return result{rate: rate, p50: took[len(took)/2], p99: took[len(took)*99/100], longest: slices.Max(took)}, s.checkPreferredLeaders(ctx, s.data.name)
	})
}

// checkPreferredLeaders fails if the restart outlasted the round, which would leave part of it unmeasured.
func (s system) checkPreferredLeaders(ctx context.Context, name string) error {
	return s.admin(func(a *kadm.Client) error {
		m, err := a.Metadata(ctx, name)
		for _, p := range m.Topics[name].Partitions {
			if p.Leader != p.Replicas[0] || len(p.ISR) != nodes {
				return fmt.Errorf("after %v, partition %d has leader %d and ISR %v of replicas %v", restartRound, p.Partition, p.Leader, p.ISR, p.Replicas)
			}
		}
		return err
	})
}

func restartRow(s *side) string {
	var millis []int64
	for _, r := range s.results {
		millis = append(millis, r.longest.Milliseconds())
	}
	return fmt.Sprintf("| %s | %s | %d |\n", s.name, s.Name, millis)
}
