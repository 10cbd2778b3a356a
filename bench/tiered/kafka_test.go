package tiered

import (
	"context"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// startKafka runs Kafka with LocalTieredStorage, and the JVM options of its start script.
func startKafka(b *testing.B, storeDir string) []string {
	home := reference.FormatKafka44(b, 1,
		"remote.log.storage.system.enable=true",
		"remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
		"rsm.config.dir="+storeDir,
		"remote.log.metadata.manager.listener.name=PLAINTEXT",
		"rlmm.config.remote.log.metadata.topic.replication.factor=1",
		"rlmm.config.remote.log.metadata.topic.min.isr=1",
		"rlmm.config.remote.log.metadata.topic.num.partitions=1",
		"remote.log.manager.task.interval.ms=500",
		"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=1000", "log.segment.delete.delay.ms=100",
	)[0]
	cmd := testtool.JavaCommand(context.Background(), b, testtool.KafkaTiered44, "kafka.Kafka", home.Config)
	testtool.Start(b, "kafka", reference.ServerJVM(b, cmd))
	harness.AwaitLeaders(b, home.Addr, "__remote_log_metadata", 1)
	return []string{home.Addr}
}
