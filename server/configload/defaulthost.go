package configload

import (
	"cmp"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// containerID matches the host name that Docker and Podman generate. It does not resolve on the
// container's host.
var containerID = lazyregexp.New(`^[0-9a-f]{12}$`)

// defaultHost returns the host that is advertised when none is configured. A migrated node keeps the one that
// Kafka advertised. An upgrade must not change the host either, so it depends on the versions that have run the data
// directory. ranV010 means that 0.1.0 has, and that its behavior still applies (upgrade.go).
func (rc *rawConfig) defaultHost(hostname string, ranV010 bool) string {
	if rc.migratedFromKafka {
		return cmp.Or(rc.migration.Hostname(), hostname)
	}
	// Kafka's images advertise the generated name, which the other services of a Compose file resolve.
	forKafka := !rc.dirInfo.RanBeforeV030 && rc.quorumKey()+rc.get("zookeeper.connect") != ""
	// A lone container is reached through a published port, and its generated name resolves only inside.
	if rc.initFlag && !ranV010 && !forKafka && !rc.namesCluster() && containerID.MatchString(hostname) {
		return "localhost"
	}
	return hostname
}
