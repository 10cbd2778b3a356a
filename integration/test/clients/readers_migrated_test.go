//go:build release

package clients

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Kafka 1.1.1 writes, compacts and trims the logs in all three message formats. One broker's migration converts the
// segments in old formats, and the other's links them. barnabas compacts two more logs after the migration.
func TestClientsReadMigratedLogs(t *testing.T) {
	kafka := startKafka(t, "1.1.1", 2)
	converting, linking := kafka.Brokers[0], kafka.Brokers[1]
	oldShapes := slices.DeleteFunc(slices.Clone(shapes), func(s shape) bool { return s.needsV2 })
	on := func(h *reference.Host, prefix, format string, all []shape) []*testLog {
		return build(t, matrixSeed, kafka.Bootstrap(), prefix, all, topicsOn(t, kafka, h, format))
	}
	updates := []shape{{name: "compacted-later", codec: plain, write: writeUpdates}}
	compactedLater := slices.Concat(on(converting, "converted-v0-", "0.8.2", updates), on(linking, "linked-v1-", "0.10.2", updates))
	logs := slices.Concat(compactedLater,
		on(converting, "converted-v0-", "0.8.2", oldShapes), on(converting, "converted-v1-", "0.10.2", oldShapes),
		on(linking, "linked-v0-", "0.8.2", oldShapes), on(linking, "linked-v1-", "0.10.2", oldShapes),
		on(linking, "linked-v2-", "1.1", shapes))

	secret := filepath.Join(kafka.Dir, "secret")
	must(t, os.WriteFile(secret, []byte(rand.Text()), 0o600))
	for _, h := range kafka.Brokers {
		migrate(t, h, "prepare", "--secret-file", secret, fmt.Sprint("--link-old-segments=", h == linking),
			"--override", fmt.Sprint("cluster.port=", h.Ports.Cluster), "--override", fmt.Sprint("admin.port=", h.Ports.Admin))
	}
	kafka.StopKafka(syscall.SIGTERM, kafka.Brokers...)
	for _, h := range kafka.Brokers {
		migrate(t, h, "adopt")
	}
	kafka.StopZooKeeper()
	for _, h := range kafka.Brokers {
		testtool.Start(t, fmt.Sprint("barnabas-", h.ID), barnabas(t, h, "server"))
	}
	for _, l := range logs {
		l.end()
	}
	for _, h := range kafka.Brokers {
		positionMaps, err := filepath.Glob(filepath.Join(h.LogDirs[0], "__barnabas-*", "data", "partitions", "*", "*.posmap"))
		must(t, err)
		if (len(positionMaps) > 0) != (h == linking) {
			t.Fatalf("broker %d has %d linked segments in old formats", h.ID, len(positionMaps))
		}
	}
	for _, l := range compactedLater {
		l.compact()
		l.awaitCompaction()
	}
	readAll(t, serverOf(kafka), logs)
}

func startKafka(t *testing.T, release reference.Release, brokers int) *reference.Cluster {
	kafka := reference.NewCluster(t, reference.Layout{Release: release, Brokers: brokers, Properties: func(*reference.Host) []string {
		return []string{"log.cleaner.backoff.ms=200", "zookeeper.session.timeout.ms=40000", "controlled.shutdown.enable=false"}
	}})
	kafka.StartZooKeeper()
	kafka.StartKafka(kafka.Brokers...)
	kafka.AwaitMetadata()
	return kafka
}

func serverOf(kafka *reference.Cluster) server {
	return server{strings.Join(kafka.Bootstrap(), ","), kafka.Connect()}
}

// topicsOn creates topics on one broker, in the message format of a release.
func topicsOn(t *testing.T, kafka *reference.Cluster, h *reference.Host, format string) topicCreator {
	client := harness.Client(t, kafka.Bootstrap())
	return func(name string, config map[string]*string) {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(h.ID)}}}
		config["message.format.version"] = &format
		for key, value := range config {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: value})
		}
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = append(req.Topics, topic)
		fixture.Retry(t, func(ctx context.Context) error {
			resp, err := req.RequestWith(ctx, client)
			if err != nil {
				return err
			}
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
			if errors.Is(err, kerr.TopicAlreadyExists) { // by an attempt that timed out
				return nil
			}
			return err
		})
		for _, broker := range kafka.Bootstrap() {
			harness.AwaitLeaders(t, broker, name, 1)
		}
	}
}

func barnabas(t *testing.T, h *reference.Host, args ...string) *exec.Cmd {
	cmd := exec.Command(harness.Binary(t, false), append(args, "--config", h.Config)...)
	cmd.Env = []string{} // barnabas would read the tests' variables as settings
	return cmd
}

func migrate(t *testing.T, h *reference.Host, args ...string) {
	t.Helper()
	out, err := barnabas(t, h, append([]string{"migrate"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("migrate %s: %v\n%s", args[0], err, out)
	}
}
