package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

const (
	loadTopic      = "load"
	loadPartitions = 50
	recordSize     = 1024
	waitLimit      = 5 * time.Minute
)

// system is a running cluster with the topic of the load.
type system struct {
	*launch.Cluster
	name  string
	bin   string // empty for Kafka
	admin *kadm.Client
}

func (s *system) isKafka() bool { return s.bin == "" }

func (s *system) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(s.Brokers...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

func (b *bench) storeDir() string { return filepath.Join(b.store, filepath.Base(b.dir)+"-stores") }

func commonSettings() launch.Settings {
	return launch.Settings{"log.retention.check.interval.ms": "5000", "log.segment.delete.delay.ms": "0", "log.cleaner.backoff.ms": "500"}
}

func (b *bench) startSystems(ctx context.Context) error {
	if err := os.Setenv("BARNABAS_LOGS", b.dir); err != nil {
		return err
	}
	if b.kafka {
		if err := b.start(ctx, &system{name: "kafka"}, launch.Kafka{Settings: commonSettings()}); err != nil {
			return fmt.Errorf("kafka: %w", err)
		}
	}
	for i, bin := range b.bins {
		bin, err := filepath.Abs(bin)
		if err != nil {
			return err
		}
		s := &system{name: "barnabas", bin: bin}
		if len(b.bins) > 1 {
			s.name = filepath.Base(bin)
		}
		store := filepath.Join(b.storeDir(), strconv.Itoa(i))
		if err := os.MkdirAll(store, 0o755); err != nil {
			return err
		}
		settings := commonSettings()
		settings["object.storage.url"] = "file://" + store
		settings["backup.interval.ms"] = "86400000" // only the background scenario creates recovery points
		if err := b.start(ctx, s, launch.Barnabas{Binary: bin, Settings: settings}); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (b *bench) start(ctx context.Context, s *system, config launch.System) (err error) {
	if s.Cluster, err = launch.Start(ctx, config); err != nil {
		return err
	}
	client, err := s.client()
	if err != nil {
		return errors.Join(err, s.Close())
	}
	s.admin = kadm.NewClient(client)
	b.systems = append(b.systems, s)
	segment := b.segmentMiB << 20
	topic := map[string]*string{"segment.bytes": new(strconv.Itoa(segment)), "retention.bytes": new(strconv.Itoa(segment * 3 / 2))}
	if err := s.createTopic(ctx, loadTopic, loadPartitions, launch.Nodes, topic); err != nil {
		return err
	}
	// The topic begins just below its retention limit, so that the first round deletes segments too.
	if err := s.fill(ctx, loadTopic, loadPartitions*segment/recordSize*9/4, 1); err != nil {
		return err
	}
	return b.warmUp(ctx, s)
}

// warmUp runs the load until Kafka's JIT compilers have little left to do. barnabas has none.
func (b *bench) warmUp(ctx context.Context, s *system) error {
	_, err := b.round(ctx, s, load{name: "warm-up", rate: b.rate, during: func(ctx context.Context) error {
		return measure.AwaitJIT(s.PIDs(), b.warm, func() error { return lasting(b.step)(ctx) })
	}})
	if errors.Is(err, errSaturated) {
		return fmt.Errorf("%w; lower -rate", err)
	}
	return err
}

// settle waits until no system works on an earlier round, by compiling or writing back pages.
func (b *bench) settle(ctx context.Context) error {
	const period = 300 * time.Millisecond
	for _, s := range b.systems {
		if err := await(ctx, s.name+" to become idle", func() (bool, error) {
			used, err := s.metered(func() error { return lasting(period)(ctx) })
			return used < period/2, err
		}); err != nil {
			return err
		}
	}
	syscall.Sync()
	return nil
}

// stopKafka ends Kafka after its last round, because it uses CPU time even while it is idle.
func (b *bench) stopKafka() error {
	s := b.systems[0]
	if !s.isKafka() {
		return nil
	}
	b.systems = b.systems[1:]
	s.admin.Close()
	return s.Close()
}

func (b *bench) stopSystems() (err error) {
	for _, s := range b.systems {
		s.admin.Close()
		err = errors.Join(err, s.Close())
	}
	return errors.Join(err, os.RemoveAll(b.storeDir()))
}

// createTopic returns once every partition has a leader that serves.
func (s *system) createTopic(ctx context.Context, name string, partitions int32, replicas int16, config map[string]*string) error {
	if _, err := s.admin.CreateTopic(ctx, partitions, replicas, config, name); err != nil {
		return err
	}
	return await(ctx, "the leaders of "+name, func() (bool, error) {
		ends, err := s.admin.ListEndOffsets(ctx, name)
		return err == nil && ends.Error() == nil && len(ends[name]) == int(partitions), nil
	})
}

func (s *system) configure(ctx context.Context, topic, key, value string) error {
	altered, err := s.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	if err != nil {
		return err
	}
	return altered[0].Err
}

// fill writes records as fast as possible. Each key is used the given number of times.
func (s *system) fill(ctx context.Context, topic string, records, perKey int) error {
	c, err := s.client(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(50*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	failure := kgo.AbortingFirstErrPromise(c)
	for n := range records {
		c.Produce(ctx, &kgo.Record{Key: strconv.AppendInt(nil, int64(n/perKey), 10), Value: value}, failure.Promise())
	}
	return failure.Err()
}

// deleted returns how many records retention has deleted from the topic of the load.
func (s *system) deleted(ctx context.Context) (records int64, err error) {
	starts, err := s.admin.ListStartOffsets(ctx, loadTopic)
	starts.Each(func(o kadm.ListedOffset) { records += o.Offset })
	return records, errors.Join(err, starts.Error())
}

// await polls until done returns true or an error.
func await(ctx context.Context, what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitLimit, fmt.Errorf("waited %v for %s", waitLimit, what))
	defer cancel()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := lasting(200 * time.Millisecond)(ctx); err != nil {
			return err
		}
	}
}
