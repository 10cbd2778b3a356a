//go:build compat

package config

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The recorded answers are those of Kafka's own parsers. BARNABAS_UPDATE=1 records them again.
func TestLiveKafkaParsers(t *testing.T) {
	for _, version := range kafkaVersions {
		t.Run(version, func(t *testing.T) {
			out, err := testtool.JavaCommand(t.Context(), t, testtool.Tool("kafka-"+version), "testdata/Record.java", "testdata/scenarios.txt").Output()
			if err != nil {
				t.Fatal(err)
			}
			testtool.Generated(t, "internal/cluster/config/testdata/kafka-"+version+".tsv", string(out))
		})
	}
}
