package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A log directory uses the whole write cache only on a slow disk with many active partitions. A history on a
// modelled device therefore keeps that many active, so that the records of all workloads pass through it.

const (
	wideTopic = "wide"
	// wideInterval is half the time between checkpoints, after which a silent partition stops being active.
	wideInterval = 15 * time.Second
	// cacheReached is logged when the write cache holds records.
	cacheReached = "the write cache is in use"
)

// cachesWrites reports whether the cluster has slow disks and a commit journal.
func (c config) cachesWrites() bool {
	return c.Device != "" && c.Settings["flush.on.ack"] != "false"
}

// startWideLoad returns once the write cache is in use.
func (r *run) startWideLoad() (stop func()) {
	c := r.Config
	if !c.cachesWrites() {
		return func() {}
	}
	main := c.Shapes[0]
	partitions := int32(disktime.Devices[c.Device].CachedPartitions() * c.Nodes * c.Dirs / main.Replicas)
	r.createTopic(topic{wideTopic, main, partitions}, map[string]*string{"segment.ms": new("86400000"), "unclean.leader.election.enable": new("false")})
	client := harness.Client(r.t, r.brokers(), kgo.DefaultProduceTopic(wideTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1), kgo.RetryBackoffFn(backoff))
	ctx, cancel := context.WithCancel(r.ctx)
	var wg sync.WaitGroup
	repeat(ctx, &wg, wideInterval, func() {
		for p := range partitions {
			client.TryProduce(ctx, &kgo.Record{Partition: p, Value: fmt.Append(nil, p, time.Since(r.began))}, r.noteWide)
		}
	})
	r.awaitWriteCache()
	return func() {
		cancel()
		wg.Wait()
		client.Close()
	}
}

func (r *run) noteWide(rec *kgo.Record, err error) {
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.wide = append(r.wide, check.NewRecord("wide", rec.Topic, rec.Partition, rec.Offset, rec.Key, rec.Value))
	}
}

// awaitWriteCache relies on each history having a process of its own, because all nodes share the cache.
func (r *run) awaitWriteCache() {
	for began := time.Now(); r.sleep(time.Second); {
		if log.WriteCacheUsage().Used > 0 {
			r.logf(cacheReached)
			return
		}
		if time.Since(began) > patience {
			r.violate("coverage", "no node uses its write cache on %s disks", r.Config.Device)
		}
	}
}

func (r *run) checkWideLosses() {
	r.mu.Lock()
	acked := r.wide
	r.mu.Unlock()
	if len(acked) == 0 {
		return
	}
	for _, f := range check.NoLoss(acked, r.readAll(wideTopic)) {
		r.violate(f.Rule, "%s", f.What)
	}
}
