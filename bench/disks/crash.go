//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// crashAndRestart kills all brokers and drops their files from the page cache. It prints the time from
// their restart until every partition of the load has a leader that serves.
func (r *round) crashAndRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	peak, err := measure.Peak(r.cluster.PIDs())
	err = errors.Join(err, r.cluster.Kill(), writeBack(r.dirs), evictAll(r.dirs))
	if err != nil {
		return err
	}
	start := time.Now()
	err = r.cluster.Restart(ctx)
	if err != nil {
		return err
	}
	client, err := r.client()
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = createTopic(ctx, client, r.topic(), r.partitions) // it exists, so this only waits for its leaders
	if err != nil {
		return err
	}
	fmt.Printf("\nA broker had used %d MB of memory on average. After a crash, all partitions were available in %.0f s.\n\n",
		peak/launch.Nodes/1e6, time.Since(start).Seconds())
	return nil
}
