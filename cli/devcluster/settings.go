package devcluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/node/config"
)

// ours are the keys that have another value at each node, or make the nodes one cluster. They stand in the nodes' files.
var managedKeys = []string{
	"node.id", "broker.id", "log.dirs", "log.dir", "listeners", "advertised.listeners", "host.name", "port", "advertised.host.name", "advertised.port",
	"zookeeper.port", "zookeeper.listener", "admin.port", "admin.listener", "cluster.port", "cluster.listener", "cluster.advertised.listener",
	"barnabas.cluster.id", "barnabas.directory.id", "barnabas.voters", "barnabas.cluster.secret", "barnabas.join", "barnabas.token", "barnabas.replace",
}

// CheckSettings looks at Config.Set.
func CheckSettings(settings []string) error {
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		key = strings.ToLower(strings.TrimSpace(key)) // as a node reads it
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

// environment is that of the nodes, with the settings of Config.Set: a password is seen neither in a log nor in a list of processes. The keys that are ours
// are left out, and what is no key, such as BARNABAS_TOOLS. KAFKA_* variables are dropped too: they configure some other broker.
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
		env = append(env, config.EnvName(strings.TrimSpace(key))+"="+value) // the last one counts
	}
	return env
}
