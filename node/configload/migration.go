package configload

import (
	"fmt"
	"io"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/javaconf"
	"github.com/barnabas-mq/barnabas/migrate"
	"github.com/barnabas-mq/barnabas/node/config"
)

// LoadAdopted returns the configuration that the node will have once it is adopted.
func (s Sources) LoadAdopted() (config.Config, error) {
	g, err := s.merge()
	if err == nil {
		err = g.readZooCfg()
	}
	if err != nil {
		return config.Config{}, err
	}
	g.site.Derive(g.values)
	g.adopted = true
	return g.parse(false)
}

// MigrationHost describes the Kafka broker to migrate, and returns the client properties with which
// the caller fills in Host.ZooKeeper. asNode also applies the settings saved by the migration.
func (s Sources) MigrationHost(options migrate.Options, asNode bool, warnings io.Writer) (*migrate.Host, map[string]string, error) {
	g, err := s.merge()
	if err != nil {
		return nil, nil, err
	}
	file := &gathered{values: map[string]string{}}
	if err := file.readFile(s.File); err != nil {
		return nil, nil, err
	}
	for key, value := range options.Overrides {
		if inFile, ok := file.values[key]; ok && inFile != value {
			fmt.Fprintf(warnings, "warning: %s also sets %s: repeat this --override with every later command, including the server\n", s.File, key)
		}
	}
	h := &migrate.Host{Site: g.site, Options: options, File: s.File, Properties: map[string]string{}}
	for key := range g.values {
		h.Properties[key] = g.get(key)
	}
	if h.ConfigError = g.readZooCfg(); h.ConfigError == nil {
		if asNode {
			_, _ = g.site.Configure(g.values) // fails in the phases that do not need the node's settings
		}
		h.Config, h.ConfigError = g.parse(false)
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
	if file := g.get(javaconf.JAASProperty); file != "" {
		jaas, _ := javaconf.ReadJAAS(file, g.system) // an error is reported with the configuration
		if options, _ := javaconf.Options(strings.Join(jaas["Client"], " ")); options["username"] != "" {
			settings["security.protocol"] = "SASL_" + settings["security.protocol"]
			settings["sasl.mechanism"], settings["sasl.username"], settings["sasl.password"] = "PLAIN", options["username"], options["password"]
		}
	}
	return settings
}
