package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
)

// writer writes to one run of the node, and notes each acknowledged write in its contents. What it creates is
// named after the sample, so that the second sample adds to the first.
type writer struct {
	ctx       context.Context
	contents  *formats.Contents
	clients   []*kgo.Client
	admin     *kadm.Client
	zooKeeper *zk.Conn
	apis      kadm.BrokerApiVersions
}

func connect(ctx context.Context, contents *formats.Contents) (_ *writer, err error) {
	w := &writer{ctx: ctx, contents: contents}
	client, err := w.client()
	if err != nil {
		return nil, err
	}
	w.admin = kadm.NewClient(client)
	metadata, err := w.admin.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	contents.ClusterID = metadata.Cluster
	for name, topic := range contents.Topics {
		if [16]byte(topic.ID) == [16]byte{} { // Kafka had no topic IDs, so the migration has assigned one
			topic.ID = new(metadata.Topics[name].ID)[:]
		}
	}
	apis, err := w.admin.ApiVersions(ctx)
	w.apis = apis[1]
	if err != nil || w.apis.Err != nil {
		return nil, errors.Join(err, w.apis.Err)
	}
	w.zooKeeper, _, err = zk.Connect([]string{zooKeeperAddress}, 30*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
	return w, err
}

func (w *writer) client(options ...kgo.Opt) (*kgo.Client, error) {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(kafkaAddress), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50*time.Millisecond))...)
	if err == nil {
		w.clients = append(w.clients, client)
	}
	return client, err
}

// close may be called more than once.
func (w *writer) close() {
	for _, client := range w.clients {
		client.Close()
	}
	w.clients = nil
	w.zooKeeper.Close()
}

func (w *writer) supports(key kmsg.Key) bool {
	_, ok := w.apis.KeyMaxVersion(key.Int16())
	return ok
}

// fill writes each kind of data that the release supports.
func (w *writer) fill(sample string) error {
	for _, step := range []func(string) error{
		w.createTopic, w.produce, w.deleteRecords, w.commitOffsets, w.transact, w.createUsers, w.writeZnodes, w.writeOffsetZnodes,
	} {
		if err := step(sample); err != nil {
			return err
		}
	}
	return nil
}

// createTopic creates a topic whose records never expire, and whose segments hold only a few batches.
func (w *writer) createTopic(name string) error {
	if err := w.createTopicWith(name, map[string]string{"retention.ms": "-1", "segment.bytes": "1024"}); err != nil {
		return err
	}
	altered, err := w.admin.AlterTopicConfigs(w.ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("123456")}}, name)
	if err == nil {
		err = altered[0].Err
	}
	if err != nil {
		return fmt.Errorf("configuring the topic %s: %w", name, err)
	}
	w.contents.Topics[name].Configs["max.message.bytes"] = "123456"
	return nil
}

func (w *writer) createTopicWith(name string, configs map[string]string) error {
	const partitions = 3
	values := map[string]*string{}
	for key, value := range configs {
		values[key] = &value
	}
	created, err := w.admin.CreateTopic(w.ctx, partitions, 1, values, name)
	if err != nil {
		return fmt.Errorf("creating the topic %s: %w", name, err)
	}
	w.contents.Topics[name] = &formats.Topic{ID: created.ID[:], Configs: configs, Partitions: make([][]formats.Record, partitions)}
	return nil
}

// produce appends a batch in each codec to partitions 0 and 1 of every topic. Partition 2 stays empty.
func (w *writer) produce(string) error {
	for _, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		client, err := w.client(kgo.ProducerBatchCompression(codec))
		if err != nil {
			return err
		}
		for _, topic := range slices.Sorted(maps.Keys(w.contents.Topics)) {
			for partition := range int32(2) {
				if err := w.contents.Produce(w.ctx, client, topic, partition, formats.Plain); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// deleteRecords moves the start of partition 1 into its second batch.
func (w *writer) deleteRecords(topic string) error {
	if !w.supports(kmsg.DeleteRecords) {
		return nil
	}
	records := &w.contents.Topics[topic].Partitions[1]
	*records = (*records)[4:]
	var start kadm.Offsets
	start.AddOffset(topic, 1, (*records)[0].Offset, -1)
	deleted, err := w.admin.DeleteRecords(w.ctx, start)
	if err = errors.Join(err, deleted.Error()); err != nil {
		return fmt.Errorf("deleting records: %w", err)
	}
	return nil
}

// commitOffsets commits twice for one group, so that the second commit must prevail.
func (w *writer) commitOffsets(topic string) error {
	group := topic + "-kafka"
	w.contents.Offsets[group] = map[string]formats.Offset{}
	for _, at := range []int64{5, 9} {
		var offsets kadm.Offsets
		for partition := range int32(2) {
			o := formats.Offset{At: at + int64(partition), Metadata: fmt.Sprint("commit at ", at)}
			offsets.Add(kadm.Offset{Topic: topic, Partition: partition, At: o.At, LeaderEpoch: -1, Metadata: o.Metadata})
			w.contents.Offsets[group][fmt.Sprint(topic, "/", partition)] = o
		}
		if err := w.admin.CommitAllOffsets(w.ctx, group, offsets); err != nil {
			return fmt.Errorf("committing offsets: %w", err)
		}
	}
	return nil
}

func (w *writer) createUsers(sample string) error {
	if !w.supports(kmsg.AlterUserSCRAMCredentials) {
		return nil
	}
	for i, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		name := fmt.Sprint(sample, "-user-", i)
		user := formats.User{Mechanism: mechanism.String(), Iterations: int32(4096 + i), Password: "password of " + name}
		altered, err := w.admin.AlterUserSCRAMs(w.ctx, nil,
			[]kadm.UpsertSCRAM{{User: name, Mechanism: mechanism, Iterations: user.Iterations, Password: user.Password}})
		if err = errors.Join(err, altered.Error()); err != nil {
			return fmt.Errorf("creating the user %s: %w", name, err)
		}
		w.contents.Users[name] = user
	}
	return nil
}
