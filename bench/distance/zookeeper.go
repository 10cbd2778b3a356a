package main

import (
	"context"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/znodeload"
)

func openZnodeCommits(ctx context.Context, cluster *launch.Cluster) (load, error) {
	commits, err := znodeload.OpenCommits(ctx, cluster.ZooKeeper, clients, 1)
	if err != nil {
		return load{}, err
	}
	return load{do: func(_ context.Context, client int) error { return commits.Do(client) }, close: commits.Close}, nil
}

func openLocks(ctx context.Context, cluster *launch.Cluster) (load, error) {
	locks, err := znodeload.OpenLocks(ctx, cluster.ZooKeeper, clients)
	if err != nil {
		return load{}, err
	}
	return load{do: func(_ context.Context, client int) error { return locks.Do(client) }, close: locks.Close}, nil
}
