package tiered

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/harness"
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
	testtool.Start(b, "kafka", exec.Command(testtool.Need(b, testtool.Java),
		"-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-cp", filepath.Join(testtool.Need(b, testtool.KafkaTiered44), "*"), "kafka.Kafka", home.Config))
	harness.AwaitLeaders(b, home.Addr, "__remote_log_metadata", 1)
	return []string{home.Addr}
}
