package switchover

import (
	"cmp"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// RequireSameVersion fails unless two hosts of a rollback have the same version of barnabas. Each host derives its
// export from the agreed metadata by the rules of its own release, so two releases could write logs that do not
// match Kafka's znodes. An empty version is that of a release which reports none.
func RequireSameVersion(node id.BrokerID, version string, other id.BrokerID, otherVersion string) error {
	if version == otherVersion {
		return nil
	}
	const unreported = "0.11.0 or earlier"
	return fmt.Errorf("all hosts of a rollback need one release of barnabas, but node %d uses %s and node %d uses %s: "+
		"copy the newer binary to every host, and repeat the rollback with it. A stopped node need not start",
		node, cmp.Or(version, unreported), other, cmp.Or(otherVersion, unreported))
}
