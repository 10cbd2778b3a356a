package configload

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/server/node"
)

// This file does what the start scripts of Kafka's container images do, so that a Compose file
// written for one of them works unchanged.

// imageVolumes are the data directories of the Apache and Confluent, Bitnami and wurstmeister images.
var imageVolumes = []string{"/var/lib/kafka/data", "/bitnami/kafka/data", "/kafka"}

// listenerHost matches the host in each NAME://host:port of a list.
var listenerHost = lazyregexp.New(`://[^,]*:`)

// items returns the entries of a comma-separated setting.
func (rc *rawConfig) items(key string) (items []string) {
	for item := range strings.SplitSeq(rc.get(key), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// imageVolume returns the default data directory. A volume mounted for Kafka's image is preferred
// to an unused --default-log-dir, whose content would be lost with the container.
func (s Sources) imageVolume(mountPoint func(string) string) string {
	forKafka := slices.ContainsFunc(s.Environ, func(kv string) bool { return strings.HasPrefix(kv, kafkaPrefix) })
	if used, _ := node.InspectDataDir(s.DefaultLogDir); forKafka && !used {
		for _, dir := range imageVolumes {
			if at := mountPoint(dir); strings.Contains(at, "/kafka") || at == "/bitnami" {
				return dir
			}
		}
	}
	return s.DefaultLogDir
}

// deriveListeners binds the ports of KAFKA_ADVERTISED_LISTENERS on all interfaces if no setting
// says what to bind.
func (rc *rawConfig) deriveListeners(environ []string) {
	advertised := strings.TrimSpace(getenv(environ, kafkaPrefix+"ADVERTISED_LISTENERS"))
	// The variable must be what is in force: another source may have overridden it.
	if advertised == "" || advertised != rc.get("advertised.listeners") || rc.get("listeners")+rc.get("host.name")+rc.get("port") != "" {
		return
	}
	// Version 0.2.0 served this configuration on port 9092, and port mappings may depend on that.
	if rc.dirInfo.RanBeforeV030 && !strings.Contains(advertised, ",") && strings.HasPrefix(strings.ToUpper(advertised), "PLAINTEXT://") {
		return
	}
	rc.values["listeners"] = listenerHost.ReplaceAllString(advertised, "://:")
}

// completeController adds the client listener that a KRaft controller lacks. It is never opened,
// but decides where the admin and ZooKeeper ports bind: on loopback, since they would not require
// the authentication that the brokers may.
func (rc *rawConfig) completeController() {
	const placeholder = ",PLAINTEXT://127.0.0.1:9092"
	listeners := rc.items("listeners")
	if !rc.initFlag || rc.quorumKey() == "" || rc.get("process.roles") != "controller" || len(listeners) == 0 ||
		slices.ContainsFunc(listeners, func(l string) bool { return !rc.isControllerListener(l) }) {
		return
	}
	rc.values["listeners"] += placeholder
	if rc.get("advertised.listeners") != "" {
		rc.values["advertised.listeners"] += placeholder
	}
	delete(rc.values, "inter.broker.listener.name")
}
