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

// LoadAdopted returns the configuration that the node will have once it is migrated.
func (s Sources) LoadAdopted() (config.Config, error) {
	g, err := s.merge()
	if err != nil {
		return config.Config{}, err
	}
	return g.parseAdopted()
}

func (g *gathered) parseAdopted() (config.Config, error) {
	err := cmp.Or(g.siteErr, g.readZooCfg())
	if err != nil {
		return config.Config{}, err
	}
	g.site.Derive(g.values)
	g.adopted = true
	return g.parse()
}

// loadAdoptedWith is LoadAdopted with a state that may not be stored yet. It reads the files again,
// because the command may have become the node's user.
func (s Sources) loadAdoptedWith(t takeover.State) (config.Config, error) {
	file, _, err := s.read()
	if err != nil {
		return config.Config{}, err
	}
	g, err := s.mergeWith(file, t)
	if err != nil {
		return config.Config{}, err
	}
	return g.parseAdopted()
}

// loadHypothetical is migrate.Origin.NodeConfig.
func (s Sources) loadHypothetical(file map[string]string, t takeover.State, prepare func(*migrate.Site)) (config.Config, error) {
	g, err := s.mergeWith(&gathered{values: file}, t)
	if err != nil {
		return config.Config{}, err
	}
	prepare(g.site)
	return g.parseAdopted()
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
	var g *gathered
	if asNode {
		g, err = s.mergeStored(file, plain)
	} else {
		g, h.Origin.Sighting, err = s.mergeRunning(file, plain, options.Overrides)
	}
	if err == nil {
		err = g.checkGarbledDirs()
	}
	if err != nil {
		return nil, nil, err
	}
	h.Site = g.site
	h.Origin.FileValues = file.values
	h.Origin.Takeover = g.takeover
	h.Origin.TranslateZooCfg = translateZooEntries
	h.Origin.NodeConfig = s.loadHypothetical
	h.AdoptedConfig = func() (config.Config, error) { return s.loadAdoptedWith(g.takeover) }
	for key := range g.values {
		h.Properties[key] = g.get(key)
	}
	if h.ConfigError = g.readZooCfg(); h.ConfigError == nil {
		if asNode {
			_, _ = g.site.Configure(g.values) // fails in the phases that do not need the node's settings
		}
		h.Config, h.ConfigError = g.parse()
	}
	return h, g.zooKeeperClient(), nil
}

// zooKeeperClient returns the client properties with which Kafka connects to ZooKeeper.
func (g *gathered) zooKeeperClient() map[string]string {
	settings := map[string]string{"security.protocol": "PLAINTEXT"}
	if strings.EqualFold(g.get("zookeeper.ssl.client.enable"), "true") {
		settings["security.protocol"] = "SSL"
		for key := range g.values {
			if name, ok := strings.CutPrefix(key, "zookeeper.ssl."); ok {
				settings["ssl."+name] = g.get(key)
			}
		}
	}
	jaas, _ := g.readJAAS() // an error is reported with the configuration
	section := cmp.Or(g.system["zookeeper.sasl.clientconfig"], "Client")
	options, _ := javaconf.Options(strings.Join(jaas[section], " "))
	if options["username"] != "" && !strings.EqualFold(g.system["zookeeper.sasl.client"], "false") {
		settings["security.protocol"] = "SASL_" + settings["security.protocol"]
		settings["sasl.mechanism"], settings["sasl.username"], settings["sasl.password"] = "PLAIN", options["username"], options["password"]
	}
	return settings
}
