package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// withClient calls use with a new client. It leaves half of the job's time for cleaning up.
func (j *job) withClient(ctx context.Context, use func(context.Context, *kgo.Client) error, opts ...kgo.Opt) error {
	ctx, cancel := context.WithTimeout(ctx, timeout/2)
	defer cancel()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(j.cluster.Brokers...), kgo.ClientID(j.name), kgo.WithContext(j.online),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.Dialer(func(_ context.Context, _, addr string) (net.Conn, error) { return j.dial(addr) }))...)
	if err != nil {
		return err
	}
	defer j.exit(client.Close)
	return use(ctx, client)
}

// connection opens a fetch session and abandons it. This is cheap enough to fill each broker's client
// history (4,000 entries), fetch session cache (1,000) and record of topic use (16 MiB) within ten minutes.
func (j *job) connection(context.Context) error {
	conn, err := j.dial(j.cluster.Brokers[j.n%launch.Nodes])
	if err != nil {
		return err
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.SessionEpoch = 7, -1, 0
	for _, topic := range append(idleTopics(), eventsTopic) {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}})
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(j.name)).AppendRequest(nil, req, 1)); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1024))
	return err
}

// produce writes an event, overwrites one of a few keys, and creates and deletes a unique key.
func (j *job) produce(ctx context.Context, client *kgo.Client) error {
	name := []byte(j.name)
	return client.ProduceSync(ctx,
		&kgo.Record{Topic: eventsTopic, Key: name, Value: name},
		&kgo.Record{Topic: compactedTopic, Key: fmt.Append(nil, j.n%25), Value: name},
		&kgo.Record{Topic: compactedTopic, Key: name, Value: name},
		&kgo.Record{Topic: compactedTopic, Key: name}).FirstErr()
}

func (j *job) idempotentProducer(ctx context.Context) error { return j.withClient(ctx, j.produce) }

// transactionalProducer commits, aborts, or leaves its transaction to time out.
func (j *job) transactionalProducer(ctx context.Context) error {
	return j.withClient(ctx, func(ctx context.Context, client *kgo.Client) error {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := j.produce(ctx, client); err != nil || j.crashes {
			return err
		}
		return client.EndTransaction(ctx, j.n%4 == 0)
	}, kgo.TransactionalID(j.name), kgo.TransactionTimeout(sessionTimeout))
}

// poll waits for at least one record.
func poll(ctx context.Context, client *kgo.Client) error {
	for {
		if fetches := client.PollFetches(ctx); fetches.NumRecords() > 0 {
			return nil
		} else if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
			return err
		}
	}
}

func pollAndCommit(ctx context.Context, client *kgo.Client) error {
	if err := poll(ctx, client); err != nil {
		return err
	}
	return client.CommitUncommittedOffsets(ctx)
}

// group commits offsets in a new group, which is left to expire.
func (j *job) group(ctx context.Context, protocol kgo.Opt) error {
	return j.withClient(ctx, pollAndCommit, protocol, kgo.ConsumerGroup(j.name),
		kgo.ConsumeTopics(steadyTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
}

func (j *job) classicGroup(ctx context.Context) error {
	return j.group(ctx, kgo.SessionTimeout(sessionTimeout))
}

func (j *job) consumerGroup(ctx context.Context) error { return j.group(ctx, kgo.ServerSideBalancer()) }

// shareGroup exits while it holds records. It then deletes its group, because share groups do not expire.
func (j *job) shareGroup(ctx context.Context) error {
	err := j.withClient(ctx, func(ctx context.Context, client *kgo.Client) error {
		return errors.Join(poll(ctx, client), poll(ctx, client)) // the second accepts the records of the first
	}, kgo.ShareGroup(j.name), kgo.ConsumeTopics(steadyTopic))
	return errors.Join(err, cleanUp(ctx, kerr.GroupIDNotFound, func() error {
		res, err := j.admin.DeleteGroup(ctx, j.name)
		return errors.Join(err, res.Err)
	}))
}

// topic creates a topic, writes to it, reads it in a group, and deletes it.
func (j *job) topic(ctx context.Context) error {
	_, err := j.admin.CreateTopic(ctx, 2, launch.Nodes, map[string]*string{"retention.ms": new("86400000")}, j.name)
	if err == nil {
		err = j.withClient(ctx, func(ctx context.Context, client *kgo.Client) error {
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: j.name, Value: []byte(j.name)}).FirstErr(); err != nil {
				return err
			}
			return pollAndCommit(ctx, client)
		}, kgo.ConsumerGroup(j.name), kgo.ConsumeTopics(j.name), kgo.SessionTimeout(sessionTimeout))
	}
	return errors.Join(err, cleanUp(ctx, kerr.UnknownTopicOrPartition, func() error {
		res, err := j.admin.DeleteTopic(ctx, j.name)
		return errors.Join(err, res.Err)
	}))
}

// quota sets a client ID's quota and removes it. These changes fill the history of changes (about 10,000 entries)
// within ten minutes. The IDs repeat, because each leaves an empty znode in /config/clients.
func (j *job) quota(ctx context.Context) error {
	clientID := fmt.Sprint("limited-", j.n%200)
	alter := func(op kadm.AlterClientQuotaOp) error {
		op.Key = "producer_byte_rate"
		results, err := j.admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &clientID}}, Ops: []kadm.AlterClientQuotaOp{op}}})
		for _, result := range results {
			err = errors.Join(err, result.Err)
		}
		return err
	}
	err := alter(kadm.AlterClientQuotaOp{Value: 1 << 20})
	return errors.Join(err, cleanUp(ctx, nil, func() error { return alter(kadm.AlterClientQuotaOp{Remove: true}) }))
}
