package configload

import (
	"cmp"
	"io"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file loads configurations for `barnabas migrate`, which replaces a Kafka or ZooKeeper server with a node that
// adopts its data. A migrate.Site is the migration's state on this machine, and derives the node's settings from the
// server's. A takeover.State is what the server's process adds to its file: overrides, system properties and JAAS.

// LoadAdopted returns the configuration that the node will have once it is migrated.
func (s Sources) LoadAdopted() (config.Config, error) {
	rc, err := s.merge()
	if err != nil {
		return config.Config{}, err
	}
	return rc.parseAdopted()
}

func (rc *rawConfig) parseAdopted() (config.Config, error) {
	err := cmp.Or(rc.migrationErr, rc.readZooCfg())
	if err != nil {
		return config.Config{}, err
	}
	rc.migration.Derive(rc.values)
	rc.migratedFromKafka = true
	return rc.parse()
}

// loadAdoptedWith is LoadAdopted with a state that may not be stored yet. It reads the files again,
// because the command may have become the node's user.
func (s Sources) loadAdoptedWith(t takeover.State) (config.Config, error) {
	file, _, err := s.read()
	if err != nil {
		return config.Config{}, err
	}
	rc, err := s.mergeWith(file, t)
	if err != nil {
		return config.Config{}, err
	}
	return rc.parseAdopted()
}

// loadHypothetical is migrate.Origin.NodeConfig.
func (s Sources) loadHypothetical(file map[string]string, t takeover.State, prepare func(*migrate.Site)) (config.Config, error) {
	rc, err := s.mergeWith(&rawConfig{values: file}, t)
	if err != nil {
		return config.Config{}, err
	}
	prepare(rc.migration)
	return rc.parseAdopted()
}

// MigrationHost describes the Kafka broker to migrate, and returns the client properties with which
// the caller fills in Host.ZooKeeper. asNode applies the settings saved by the migration instead of
// inspecting the running server. Warnings are among the Host's findings, so the writer is unused.
func (s Sources) MigrationHost(options migrate.Options, asNode bool, _ io.Writer) (*migrate.Host, map[string]string, error) {
	file, plain, err := s.read()
	if err != nil {
		return nil, nil, err
	}
	h := &migrate.Host{Options: options, File: s.File, Properties: map[string]string{}}
	var rc *rawConfig
	if asNode {
		rc, err = s.mergeStored(file, plain)
	} else {
		rc, h.Origin.Sighting, err = s.mergeRunning(file, plain, options.Overrides)
	}
	if err == nil {
		err = rc.checkGarbledDirs()
	}
	if err != nil {
		return nil, nil, err
	}
	h.Site = rc.migration
	h.Origin.FileValues = file.values
	h.Origin.Takeover = rc.takeover
	h.Origin.TranslateZooCfg = translateZooEntries
	h.Origin.NodeConfig = s.loadHypothetical
	h.AdoptedConfig = func() (config.Config, error) { return s.loadAdoptedWith(rc.takeover) }
	for key := range rc.values {
		h.Properties[key] = rc.get(key)
	}
	if h.ConfigError = rc.readZooCfg(); h.ConfigError == nil {
		if asNode {
			_, _ = rc.migration.Configure(rc.values) // fails in the phases that do not need the node's settings
		}
		h.Config, h.ConfigError = rc.parse()
	}
	return h, rc.zooKeeperClient(), nil
}

// zooKeeperClient returns the client properties with which Kafka connects to ZooKeeper.
func (rc *rawConfig) zooKeeperClient() map[string]string {
	settings := map[string]string{"security.protocol": "PLAINTEXT"}
	if strings.EqualFold(rc.get("zookeeper.ssl.client.enable"), "true") {
		settings["security.protocol"] = "SSL"
		for key := range rc.values {
			if name, ok := strings.CutPrefix(key, "zookeeper.ssl."); ok {
				settings["ssl."+name] = rc.get(key)
			}
		}
	}
	jaas, _ := rc.readJAAS() // an error is reported with the configuration
	section := cmp.Or(rc.system["zookeeper.sasl.clientconfig"], "Client")
	options, _ := javaconf.Options(strings.Join(jaas[section], " "))
	if options["username"] != "" && !strings.EqualFold(rc.system["zookeeper.sasl.client"], "false") {
		settings["security.protocol"] = "SASL_" + settings["security.protocol"]
		settings["sasl.mechanism"], settings["sasl.username"], settings["sasl.password"] = "PLAIN", options["username"], options["password"]
	}
	return settings
}
