//go:build compat

package backup

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestExpectationsMatchKafka(t *testing.T) {
	const metadataTopic = "rlmm.config.remote.log.metadata.topic."
	home := reference.FormatKafka44(t, 1,
		"remote.log.storage.system.enable=true", "rsm.config.dir="+testtool.Folder(t),
		"remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
		"remote.log.metadata.manager.listener.name=PLAINTEXT",
		metadataTopic+"replication.factor=1", metadataTopic+"min.isr=1", metadataTopic+"num.partitions=1",
		"remote.log.manager.task.interval.ms=500", "log.initial.task.delay.ms=500", "log.retention.check.interval.ms=500",
		"log.cleaner.dedupe.buffer.size=4000000")[0]
	testtool.Start(t, "kafka", testtool.JavaCommand(context.Background(), t, testtool.KafkaTiered44, "kafka.Kafka", home.Config))
	brokers := []string{home.Addr}
	admin := kadm.NewClient(harness.Client(t, brokers))
	fixture.Retry(t, func(ctx context.Context) error {
		_, err := admin.ValidateCreateTopics(ctx, 1, 1, nil, "ready")
		return err
	})
	checkBehaviour(t, brokers, true)
}
