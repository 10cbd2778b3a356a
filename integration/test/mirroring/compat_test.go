//go:build compat

package mirroring

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestFromKafka082(t *testing.T) {
	fromKafkaWithZooKeeper(t, "0.8.2.2", kgo.MaxVersions(kversion.V0_8_2()))
}

func TestFromLaterReleases(t *testing.T) {
	for _, release := range []reference.Release{"0.10.2.2", "3.9.1"} {
		t.Run(string(release), func(t *testing.T) { fromKafkaWithZooKeeper(t, release) })
	}
}

func TestFromKafka44(t *testing.T) {
	from := connect(t, reference.Kafka44(t).Addr)
	harness.CreateTopic(t, []string{from.addr}, "orders", 2, 1, map[string]*string{"retention.ms": new("987654321")})
	from.setShareOffset("queue", "orders", 6)
	moveFrom(from, "3.9.1", "").await("group describe queue", `orders +0 +6 `)
}
