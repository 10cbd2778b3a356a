package formats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// compare waits until the node serves the sample's contents. A ready node may still be electing leaders, or
// writing transaction markers.
func (s *sample) compare() {
	s.t.Helper()
	client, zooKeeper := s.client(), fixture.DialZK(s.t, s.node.ZooKeeper)
	defer zooKeeper.Close()
	admin := kadm.NewClient(client)
	s.eventually(func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), fixture.StepTimeout)
		defer cancel()
		return errors.Join(s.compareTopics(ctx, admin), s.compareRecords(ctx, client), s.compareOffsets(ctx, admin),
			s.compareUsers(ctx, admin), s.compareZnodes(zooKeeper))
	})
}

// differ returns an error that shows both values, unless they are equal.
func differ[T any](what string, got, want T) error {
	if reflect.DeepEqual(got, want) {
		return nil
	}
	gotText, gotErr := json.Marshal(got)
	wantText, wantErr := json.Marshal(want)
	return errors.Join(fmt.Errorf("%s:\n got %s\nwant %s", what, gotText, wantText), gotErr, wantErr)
}

func (s *sample) compareTopics(ctx context.Context, admin *kadm.Client) error {
	type description struct {
		ID         []byte
		Partitions int
		Configs    map[string]string
	}
	metadata, err := admin.Metadata(ctx)
	if err != nil {
		return err
	}
	metadata.Topics.FilterInternal()
	configs, err := admin.DescribeTopicConfigs(ctx, metadata.Topics.Names()...)
	if err != nil {
		return err
	}
	got, want := map[string]description{}, map[string]description{}
	for _, described := range configs {
		if described.Err != nil {
			return described.Err
		}
		topic, own := metadata.Topics[described.Name], map[string]string{}
		for _, config := range described.Configs {
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
				own[config.Key] = config.MaybeValue()
			}
		}
		got[described.Name] = description{topic.ID[:], len(topic.Partitions), own}
	}
	for name, topic := range s.want.Topics {
		want[name] = description{topic.ID, len(topic.Partitions), topic.Configs}
	}
	return errors.Join(differ("cluster ID", metadata.Cluster, s.want.ClusterID), differ("topics", got, want))
}

func (s *sample) compareRecords(ctx context.Context, client *kgo.Client) error {
	for name, topic := range s.want.Topics {
		for partition, records := range topic.Partitions {
			for _, committedOnly := range []bool{false, true} {
				what := fmt.Sprintf("records of %s/%d (read_committed: %t)", name, partition, committedOnly)
				got, err := readPartition(ctx, client, name, [16]byte(topic.ID), int32(partition), committedOnly)
				if err != nil {
					return fmt.Errorf("%s: %w", what, err)
				}
				if err := differ(what, got, visible(records, committedOnly)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// visible returns the records that a consumer must receive, without their outcomes.
func visible(records []Record, committedOnly bool) (all []Record) {
	for _, r := range records {
		if committedOnly && r.Outcome == Open {
			break
		}
		if !committedOnly || r.Outcome != Aborted {
			r.Outcome = ""
			all = append(all, r)
		}
	}
	return all
}

// readPartition fetches from the log start until the node returns nothing more.
func readPartition(ctx context.Context, client *kgo.Client, topic string, id [16]byte, partition int32, committedOnly bool) (all []Record, _ error) {
	starts, err := kadm.NewClient(client).ListStartOffsets(ctx, topic)
	if err = errors.Join(err, starts.Error()); err != nil {
		return nil, err
	}
	options := kgo.ProcessFetchPartitionOpts{Offset: starts[topic][partition].Offset}
	if committedOnly {
		options.IsolationLevel = kgo.ReadCommitted()
	}
	for {
		response, err := fetch(ctx, client, topic, id, partition, options.Offset, committedOnly)
		if err != nil {
			return nil, err
		}
		fetched, next := kgo.ProcessFetchPartition(options, response, kgo.DefaultDecompressor(), nil)
		if fetched.Err != nil || next == options.Offset {
			return all, fetched.Err
		}
		for _, r := range fetched.Records {
			all = append(all, Record{Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value, Headers: append([]kgo.RecordHeader(nil), r.Headers...)})
		}
		options.Offset = next
	}
}

// fetch sends one request, and returns the partition's error too.
func fetch(ctx context.Context, client *kgo.Client, topic string, id [16]byte, partition int32, offset int64, committedOnly bool) (*kmsg.FetchResponseTopicPartition, error) {
	request, position := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	if committedOnly {
		request.IsolationLevel = 1
	}
	position.Partition, position.FetchOffset, position.PartitionMaxBytes = partition, offset, 1<<20
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{position}}}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	fetched := &response.Topics[0].Partitions[0]
	return fetched, kerr.ErrorForCode(fetched.ErrorCode)
}

func (s *sample) compareOffsets(ctx context.Context, admin *kadm.Client) error {
	groups := slices.Collect(maps.Keys(s.want.Offsets))
	if s.want.Open != nil { // its offsets must not be visible yet
		groups = append(groups, s.want.Open.Group)
	}
	got := map[string]map[string]Offset{}
	for _, group := range groups {
		fetched, err := admin.FetchOffsets(ctx, group)
		if err = errors.Join(err, fetched.Error()); err != nil {
			return fmt.Errorf("offsets of %s: %w", group, err)
		}
		for _, o := range fetched.Sorted() {
			if got[group] == nil {
				got[group] = map[string]Offset{}
			}
			got[group][fmt.Sprint(o.Topic, "/", o.Partition)] = Offset{o.At, o.Metadata}
		}
	}
	return differ("committed offsets", got, s.want.Offsets)
}

// compareUsers lists the credentials, and authenticates with each.
func (s *sample) compareUsers(ctx context.Context, admin *kadm.Client) error {
	described, err := admin.DescribeUserSCRAMs(ctx)
	if err = errors.Join(err, described.Error()); err != nil {
		return fmt.Errorf("describing users: %w", err)
	}
	got := map[string]User{}
	for name, user := range described {
		for _, credential := range user.CredInfos {
			got[name] = User{credential.Mechanism.String(), credential.Iterations, s.want.Users[name].Password}
		}
	}
	if err := differ("users", got, s.want.Users); err != nil {
		return err
	}
	for name, user := range s.want.Users {
		auth := scram.Auth{User: name, Pass: user.Password}
		mechanism := auth.AsSha256Mechanism()
		if user.Mechanism == kadm.ScramSha512.String() {
			mechanism = auth.AsSha512Mechanism()
		}
		client, err := kgo.NewClient(append(harness.ClientOptions([]string{s.saslAddress}), kgo.SASL(mechanism))...)
		if err != nil {
			return err
		}
		_, err = kadm.NewClient(client).BrokerMetadata(ctx)
		client.Close()
		if err != nil {
			return fmt.Errorf("authenticating as %s: %w", name, err)
		}
	}
	return nil
}

func (s *sample) compareZnodes(zooKeeper *zk.Conn) error {
	znodes, offsets := map[string]Znode{}, map[string]string{}
	if err := readDescendants(zooKeeper, ZnodeRoot, znodes); err != nil {
		return err
	}
	for znode := range s.want.OffsetZnodes {
		data, _, err := zooKeeper.Get(znode)
		if err != nil {
			return fmt.Errorf("reading %s: %w", znode, err)
		}
		offsets[znode] = string(data)
	}
	return errors.Join(differ("znodes", znodes, s.want.Znodes), differ("offset znodes", offsets, s.want.OffsetZnodes))
}

func readDescendants(zooKeeper *zk.Conn, parent string, into map[string]Znode) error {
	children, _, err := zooKeeper.Children(parent)
	if err != nil {
		return fmt.Errorf("listing %s: %w", parent, err)
	}
	for _, child := range children {
		znode := path.Join(parent, child)
		data, stat, err := zooKeeper.Get(znode)
		if err != nil {
			return fmt.Errorf("reading %s: %w", znode, err)
		}
		into[znode] = Znode{string(data), stat.Version}
		if err := readDescendants(zooKeeper, znode, into); err != nil {
			return err
		}
	}
	return nil
}
