package configload

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-viper/encoding/javaproperties"
	"github.com/spf13/cast"
	"github.com/spf13/viper"

	"github.com/barnabas-mq/barnabas/node"
	"github.com/barnabas-mq/barnabas/node/config"
)

const strictKey = "barnabas.config.strict"

// configureUpgraded returns the configuration of a node that version 0.1.0 has run; ok is false for
// any other. Such a node must start as the same broker on the same data, although that version
// ignored KAFKA_ variables and misread some files.
func (s Sources) configureUpgraded() (c config.Config, ok bool) {
	old, err := s.gatherAs010()
	if err != nil || old.strict() {
		return c, false
	}
	if _, upgraded := node.InspectDataDir(old.dataDir()); !upgraded {
		return c, false
	}
	before, err := old.parse(true)
	if err != nil {
		return c, false
	}
	// Prefer today's parser, without the KAFKA_ variables, as long as it leaves the node's placement
	// unchanged.
	own := s
	own.Environ = slices.DeleteFunc(slices.Clone(s.Environ), func(kv string) bool { return strings.HasPrefix(kv, kafkaPrefix) })
	now, err := own.gather()
	if err == nil {
		c, err = now.parse(true)
	}
	if err == nil && placement(c) != placement(before) {
		err = errors.New("read correctly, it gives this node another ID, address or data directory")
	}
	if err != nil {
		c, now = before, old
		c.Unhonoured = append(c.Unhonoured,
			fmt.Sprintf("the configuration is read as version 0.1.0 read it, which loses settings (%v): "+
				"correct it, and save it as UTF-8 without a byte order mark", err))
	}
	const ignored = " is ignored, as in version 0.1.0: unset it, or set " + strictKey + "=true to apply it"
	for _, v := range old.kafkaVariables(s.Environ) {
		if v.recognized && now.values[v.key] != v.value {
			c.Unhonoured = append(c.Unhonoured, "the environment variable "+v.name+ignored)
		}
	}
	return c, true
}

// placement is what an upgrade must not change.
func placement(c config.Config) string {
	return fmt.Sprintln(c.NodeID, c.DataDirs[0], c.Advertised[0], c.ClusterAdvertise, c.ZooKeeperListen)
}

func (s Sources) gatherAs010() (g *gathered, err error) {
	g = &gathered{values: map[string]string{}}
	if s.File != "" {
		if g.values, err = readAs010(s.File); err != nil {
			return nil, err
		}
	}
	explicit, err := s.explicit()
	maps.Copy(g.values, explicit)
	s.applyDefaults(g)
	return g, err
}

// readAs010 reads a file exactly as version 0.1.0 did, mistakes included. It therefore uses that
// version's parser instead of javaconf.Properties.
func readAs010(file string) (map[string]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration: %w", err)
	}
	kind := "properties"
	switch strings.ToLower(filepath.Ext(file)) {
	case ".yaml", ".yml":
		kind = "yaml"
	default:
		if err := config.CheckText(string(text)); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	codecs := viper.NewCodecRegistry()
	if err := codecs.RegisterCodec("properties", &javaproperties.Codec{KeyDelimiter: noDelimiter}); err != nil {
		return nil, err
	}
	v := viper.NewWithOptions(viper.KeyDelimiter(noDelimiter), viper.WithCodecRegistry(codecs))
	v.SetConfigType(kind)
	if err := v.ReadConfig(strings.NewReader(string(text))); err != nil {
		return nil, fmt.Errorf("%s is not valid %s: %w", file, kind, err)
	}
	values := map[string]string{}
	if err := flatten(values, "", v.AllSettings()); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return values, nil
}

// flatten joins the names of nested maps with dots and the items of lists with commas: `log: {dirs:
// [/a]}` is log.dirs=/a.
func flatten(into map[string]string, prefix string, node map[string]any) error {
	for _, k := range slices.Sorted(maps.Keys(node)) {
		key := prefix + k
		switch v := node[k].(type) {
		case map[string]any:
			if err := flatten(into, key+".", v); err != nil {
				return err
			}
		case []any:
			items := make([]string, len(v))
			for i, item := range v {
				text, err := cast.ToStringE(item)
				if err != nil {
					return fmt.Errorf("%s: item %d is not a plain value", key, i+1)
				}
				items[i] = text
			}
			into[key] = strings.Join(items, ",")
		default:
			text, err := cast.ToStringE(v)
			if err != nil {
				return fmt.Errorf("%s is not a plain value", key)
			}
			into[key] = text
		}
	}
	return nil
}
