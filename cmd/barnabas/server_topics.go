package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// createTopicsVariable lists the topics that wurstmeister's image creates at every start.
const createTopicsVariable = "KAFKA_CREATE_TOPICS"

const createTopicsPause = 250 * time.Millisecond

// parseStartupTopic reads name:partitions:replicas[:cleanup.policy].
func parseStartupTopic(entry string) (kmsg.CreateTopicsRequestTopic, error) {
	topic, malformed := kmsg.NewCreateTopicsRequestTopic(), errors.New("expected name:partitions:replicas[:cleanup.policy]")
	fields := strings.Split(entry, ":")
	if len(fields) != 3 && len(fields) != 4 {
		return topic, malformed
	}
	partitions, badPartitions := strconv.ParseUint(fields[1], 10, 31)
	replicas, badReplicas := strconv.ParseUint(fields[2], 10, 15)
	if badPartitions != nil || badReplicas != nil || partitions == 0 || replicas == 0 {
		return topic, malformed
	}
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = fields[0], int32(partitions), int16(replicas)
	if len(fields) == 4 {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: setting.CleanupPolicy.Name, Value: &fields[3]}}
	}
	return topic, nil
}

// createStartupTopics creates the missing topics of KAFKA_CREATE_TOPICS once this broker serves
// clients. As in the image, a failure does not stop the broker.
func createStartupTopics(ctx context.Context, c config.Config, log *slog.Logger) {
	separator := cmp.Or(os.Getenv(createTopicsVariable+"_SEPARATOR"), ",")
	for entry := range strings.SplitSeq(os.Getenv(createTopicsVariable), separator) {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		if err := createStartupTopic(ctx, c, entry, log); err != nil && ctx.Err() == nil {
			log.Error(createTopicsVariable+": failed to create a topic", "entry", entry, "error", err)
		}
	}
}

func createStartupTopic(ctx context.Context, c config.Config, entry string, log *slog.Logger) error {
	topic, err := parseStartupTopic(entry)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(c.BoundListeners(), func(l config.Listener) bool { return l.Protocol == "PLAINTEXT" })
	if i < 0 {
		return errors.New("this node has no PLAINTEXT listener: use `barnabas topic create`")
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(localAddress(c.Listeners[i].Address())))
	if err != nil {
		return err
	}
	defer client.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	for warned := false; ; {
		if !clock.Sleep(ctx, createTopicsPause) {
			return ctx.Err()
		}
		if checkHealth(ctx, c) != nil {
			continue
		}
		// The advertised address may be unreachable from inside the container.
		resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
		if err == nil && len(resp.Topics) == 1 {
			switch err = kerr.ErrorForCode(resp.Topics[0].ErrorCode); {
			case err == nil, errors.Is(err, kerr.TopicAlreadyExists):
				return nil
			case !kerr.IsRetriable(err) && !errors.Is(err, kerr.InvalidReplicationFactor): // more brokers may start
				return fmt.Errorf("the broker refused it: %w", err)
			}
		}
		if !warned && ctx.Err() == nil {
			warned = true
			log.Warn(createTopicsVariable+": cannot create a topic yet; retrying", "entry", entry, "error", err)
		}
	}
}
