package configload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/server/node"
)

// Version 0.1.0 read the same sources differently, and later versions up to 0.10.0 imitated it on its data
// directories. It ignored KAFKA_ variables and a key that follows a byte order mark, and its image ignored
// log.dirs. This file refuses a start that would abandon such a directory, or silently apply such variables
// to it. Another node.id is refused when the node registers, as for any data directory.

// strictKey is the operator's confirmation that the configuration applies as it is written.
const strictKey = "barnabas.config.strict"

// checkUpgrade fails if rc may not be the configuration with which a data directory of version 0.1.0 has run.
func (s Sources) checkUpgrade(rc *rawConfig) error {
	exists, ranV010 := node.InspectDataDir(rc.dataDir())
	fromLaterVersion := exists && !ranV010
	if rc.strict() || rc.migratedFromKafka || fromLaterVersion {
		return nil
	}
	own := s
	own.Environ = slices.DeleteFunc(slices.Clone(s.Environ), func(kv string) bool { return strings.HasPrefix(kv, kafkaPrefix) })
	_, before, err := own.read()
	if err != nil {
		return err
	}
	own.applyDefaults(before)
	if _, ranWithoutVariables := node.InspectDataDir(before.dataDir()); ranWithoutVariables {
		for _, v := range before.kafkaVariables(s.Environ) {
			if v.recognized && before.values[v.key] != rc.values[v.key] {
				return fmt.Errorf("the data directory %s is from version 0.1.0, and has run without the environment variable %s: "+
					"unset it, or set %s=true to apply it", before.dataDir(), v.name, strictKey)
			}
		}
	}
	if exists {
		return nil
	}
	for _, dir := range []string{s.DefaultLogDir, config.DefaultDataDir} {
		if _, abandoned := node.InspectDataDir(dir); abandoned {
			return fmt.Errorf("log.dirs is %s, which has no data, but version 0.1.0 has stored a node's data in %s: "+
				"move the data, set log.dirs=%[2]s, or set %s=true to start a new node", rc.dataDir(), dir, strictKey)
		}
	}
	return nil
}
