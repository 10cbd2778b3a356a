package devcluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// managedKeys are the settings that differ per node or define cluster membership. They can be set
// only in the nodes' configuration files.
var managedKeys = []string{
	"node.id",
	"broker.id",
	"log.dirs",
	"log.dir",
	"listeners",
	"advertised.listeners",
	"host.name",
	"port",
	"advertised.host.name",
	"advertised.port",
	"zookeeper.port",
	"zookeeper.listener",
	"admin.port",
	"admin.listener",
	"cluster.port",
	"cluster.listener",
	"cluster.advertised.listener",
	"barnabas.cluster.id",
	"barnabas.directory.id",
	"barnabas.voters",
	"barnabas.cluster.secret",
	"barnabas.join",
	"barnabas.token",
	"barnabas.replace",
}

// CheckSettings validates Config.Set.
func CheckSettings(settings []string) error {
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		key = strings.ToLower(strings.TrimSpace(key)) // normalized as a node does
		switch {
		case value == "" || key == "":
			return fmt.Errorf("--set %s: use key=value", setting)
		case slices.Contains(managedKeys, key):
			return fmt.Errorf("--set %s: %s is specific to each node; set it in the node's barnabas.properties", setting, key)
		case !slices.ContainsFunc(config.Keys(), func(k config.Key) bool { return k.Name == key }):
			return fmt.Errorf("--set %s: unknown key %s; see `barnabas server --list-keys`", setting, key)
		}
	}
	return nil
}

// environment returns the nodes' environment. It carries Config.Set, which keeps passwords out of
// logs and process listings. It drops variables for managedKeys, BARNABAS_* variables that are not
// settings (such as BARNABAS_TOOLS), and KAFKA_* variables, which are meant for another broker.
func environment(env, settings []string) []string {
	keys := map[string]bool{"BARNABAS_LOG_LEVEL": true, "BARNABAS_LOG_FORMAT": true}
	for _, k := range config.Keys() {
		keys[k.Env] = !slices.Contains(managedKeys, k.Name)
	}
	env = slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return strings.HasPrefix(name, config.EnvPrefix) && !keys[name] || strings.HasPrefix(name, "KAFKA_")
	})
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		env = append(env, config.EnvName(strings.TrimSpace(key))+"="+value) // overrides any earlier entry
	}
	return env
}
