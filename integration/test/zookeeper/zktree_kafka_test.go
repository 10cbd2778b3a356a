//go:build compat

package zookeeper

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestRecordingsMatchKafka(t *testing.T) {
	for _, c := range configurations {
		t.Run(c.name, func(t *testing.T) {
			dir, port := testtool.Folder(t), fmt.Sprint(testtool.FreePort(t))
			start := func(name, class string, properties map[string]string) {
				var text []byte
				for key, value := range properties {
					text = fmt.Appendf(text, "%s=%s\n", key, value)
				}
				file := filepath.Join(dir, name+".properties")
				must(t, os.WriteFile(file, text, 0o600))
				testtool.Start(t, name, testtool.JavaCommand(t.Context(), t, testtool.Kafka111, class, file))
			}
			start("zookeeper", "org.apache.zookeeper.server.ZooKeeperServerMain", map[string]string{"tickTime": "2000", "dataDir": filepath.Join(dir, "zookeeper"),
				"clientPortAddress": "127.0.0.1", "clientPort": port, "4lw.commands.whitelist": "*"})
			d := c.at(t, "127.0.0.1:"+port)
			properties := map[string]string{"broker.id": "1", "log.dirs": filepath.Join(dir, "kafka"), "log.cleaner.enable": "false",
				"zookeeper.connection.timeout.ms": "120000", "zookeeper.session.timeout.ms": "40000"}
			maps.Copy(properties, d.serverProperties(t))
			start("kafka", "kafka.Kafka", properties)
			testtool.Generated(t, "integration/test/zookeeper/"+c.recording(), d.run(t).String())
		})
	}
}
