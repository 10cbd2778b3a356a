// Package configload merges a node's configuration file, environment variables and flags, and has
// package config validate the result. It also translates zoo.cfg, KRaft quorum settings and the
// variables of Kafka's container images.
//
// Sources is the entry point. Some defaults depend on the version that created the data directory,
// so that an upgrade never changes a node's identity or address. Loading takes no lock on it.
//
// A site (migrate.Site) holds the state of a migration from Kafka on this machine, and a node is adopted
// if a migration took over its data. The takeover is what a migration keeps from the process that it
// replaces: overrides, system properties and the JAAS file.
//
// The package serves the barnabas command and is not meant for other programs.
package configload

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/server/node"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// noDelimiter keeps viper from splitting keys at dots, which would lose broker.id
// when broker.id.generation.enable is also set.
const noDelimiter = "\x00"

// AddFlags gives every configuration key a flag of its name. Only the common ones are shown by --help.
func AddFlags(f *pflag.FlagSet) {
	common := map[string]bool{"node.id": true, "log.dirs": true, "listeners": true, "advertised.listeners": true,
		"cluster.port": true, "zookeeper.port": true, "admin.port": true}
	for _, k := range config.Keys() {
		f.String(k.Name, "", k.Help)
		if !common[k.Name] {
			_ = f.MarkHidden(k.Name) // the flag was added in the line above
		}
	}
	f.String("join", "", "Cluster address (host:7946) of a node to join through (barnabas.join).")
	f.String("token", "", `Join token printed by "barnabas cluster token" (barnabas.token).`)
	f.Bool("replace", false, "Replace the broker with this node.id, whose data directory is permanently lost (barnabas.replace).")
	f.Bool("allow-different-settings", false, "Join even with laxer security or retention than the other nodes (barnabas.allow.different.settings).")
	f.Bool("maintenance", false, "Serve only health checks, so that offline commands can use the data (barnabas.maintenance).")
}

// Sources names the places that a node's configuration is read from.
type Sources struct {
	File      string         // properties or YAML; optional
	Environ   []string       // the result of os.Environ
	Flags     *pflag.FlagSet // parsed, with the flags of AddFlags
	Overrides []string       // key=value

	DefaultLogDir string // applies if no source sets log.dirs or log.dir
	Init          bool   // --init
}

// rawConfig is the merged, unvalidated content of the sources.
type rawConfig struct {
	values            map[string]string
	notes             []config.Note
	system            map[string]string // Java system properties, from KAFKA_OPTS
	fromZooCfg        []string          // the translations of zoo.cfg keys, to explain errors
	initFlag          bool              // --init
	migration         *migrate.Site     // the state of a migration on this machine
	migrationErr      error             // from reading that state
	takeover          takeover.State    // from the process that a migration replaces
	migratedFromKafka bool              // `barnabas migrate` has taken the node's data over
	implied           map[string]string // the values that the migration has added
	dirInfo           node.DataDirInfo  // of the first of log.dirs; zero if it is new, and until gather sets it

	inheritedJAAS bool // only the migration names the JAAS file
}

// Load reads and validates the configuration and the files that it names.
func (s Sources) Load() (config.Config, error) {
	rc, err := s.gather()
	if err == nil {
		err = s.checkUpgrade(rc)
	}
	if err != nil {
		return config.Config{}, err
	}
	return rc.parse()
}

// gather returns the settings of a node. Those of zoo.cfg and of a migration apply where no source
// has the key.
func (s Sources) gather() (*rawConfig, error) {
	rc, err := s.merge()
	if err == nil {
		err = rc.checkGarbledDirs()
	}
	if err != nil {
		return nil, err
	}
	if err := rc.readZooCfg(); err != nil {
		return rc, err
	}
	chosen := maps.Clone(rc.values)
	if rc.migratedFromKafka, err = rc.migration.Configure(rc.values); err != nil {
		return nil, err
	}
	rc.implied = maps.Clone(rc.values)
	maps.DeleteFunc(rc.implied, func(key, _ string) bool { _, isChosen := chosen[key]; return isChosen })
	rc.noteOpenFiles()
	s.applyDefaults(rc)
	rc.dirInfo = node.DescribeDataDir(rc.dataDir())
	rc.deriveListeners(s.Environ)
	rc.completeController()
	return rc, nil
}

// merge reads the sources and the state of a migration.
func (s Sources) merge() (*rawConfig, error) {
	file, plain, err := s.read()
	if err != nil {
		return nil, err
	}
	return s.mergeStored(file, plain)
}

// read returns the file alone, and all sources without what a migration has taken over.
func (s Sources) read() (file, plain *rawConfig, err error) {
	file = &rawConfig{values: map[string]string{}}
	if s.File != "" {
		err = file.readFile(s.File)
	}
	if err == nil {
		plain, err = s.mergeWith(file, takeover.State{})
	}
	return file, plain, err
}

// mergeWith combines, in rising precedence: overrides that a migration remembers, the file, the
// overrides of t, KAFKA_, KAFKA_CFG_ and BARNABAS_ variables, flags. The caller checks migrationErr, which
// matters only once the directories are final.
func (s Sources) mergeWith(file *rawConfig, t takeover.State) (*rawConfig, error) {
	rc := &rawConfig{values: maps.Clone(file.values), notes: slices.Clone(file.notes), initFlag: s.Init, takeover: t}
	rc.applyArguments()
	explicit, err := s.explicit()
	if err == nil {
		err = rc.readEnvironment(s.Environ, explicit)
	}
	if err != nil {
		return nil, err
	}
	rc.migration, rc.migrationErr = migrate.Locate(rc.get)
	rc.migration.ApplyOverrides(rc.values)
	rc.applySystemProperties()
	return rc, nil
}

// applyDefaults applies --default-log-dir.
func (s Sources) applyDefaults(rc *rawConfig) {
	if s.DefaultLogDir == "" || rc.values["log.dirs"] != "" || rc.values["log.dir"] != "" {
		return
	}
	rc.values["log.dirs"] = s.imageVolume(platform.MountPoint)
}

// explicit returns the values of flags, and of the BARNABAS_ variables of declared keys.
func (s Sources) explicit() (map[string]string, error) {
	v := viper.NewWithOptions(viper.KeyDelimiter(noDelimiter))
	for _, k := range config.Keys() {
		if err := v.BindPFlag(k.Name, s.Flags.Lookup(k.Name)); err != nil {
			return nil, err
		}
		if !isServiceLink(k.Env, os.Getenv(k.Env)) {
			v.MustBindEnv(k.Name, k.Env)
		}
	}
	values := map[string]string{}
	for _, k := range v.AllKeys() {
		if v.IsSet(k) {
			values[k] = v.GetString(k)
		}
	}
	for _, kv := range s.Overrides {
		key, value, ok := strings.Cut(kv, "=")
		if !ok {
			return nil, fmt.Errorf("--override %q is not key=value", kv)
		}
		values[strings.ToLower(strings.TrimSpace(key))] = value
	}
	for _, name := range []string{"join", "token", "replace", "allow-different-settings", "maintenance"} {
		if f := s.Flags.Lookup(name); f.Value.String() != f.DefValue {
			values["barnabas."+strings.ReplaceAll(name, "-", ".")] = f.Value.String()
		}
	}
	return values, nil
}

func (rc *rawConfig) note(key, why string) {
	rc.notes = append(rc.notes, config.Note{Key: key, Why: why})
}

// get returns a value before validation. It ignores unresolvable references; validation reports
// them.
func (rc *rawConfig) get(key string) string {
	value, _ := rc.resolve(rc.values[key])
	return strings.TrimSpace(value)
}

// resolve replaces the references to config providers in a value.
func (rc *rawConfig) resolve(value string) (string, error) {
	return rc.takeover.Resolve(rc.values, value)
}

func (rc *rawConfig) strict() bool { return strings.EqualFold(rc.get(strictKey), "true") }

// dataDir is the first of log.dirs.
func (rc *rawConfig) dataDir() string {
	first, _, _ := strings.Cut(strings.TrimLeft(cmp.Or(rc.get("log.dirs"), rc.get("log.dir"), config.DefaultDataDir), ", "), ",")
	return strings.TrimSpace(first)
}

func (rc *rawConfig) parse() (c config.Config, err error) {
	o := config.Options{
		Resolve:       rc.resolve,
		CleanerMemory: func(limit int64) int64 { return memory.Resolve(limit).Size(memory.Compaction) },
	}
	if o.Hostname, err = os.Hostname(); err != nil {
		o.Hostname = "localhost"
	}
	_, ranV010 := node.InspectDataDir(rc.dataDir())
	o.Hostname = rc.defaultHost(o.Hostname, ranV010 && !rc.strict())
	jaas, jaasFaults := rc.loadJAAS()
	o.JAAS = jaas
	c, err = config.ParseWith(rc.values, o)
	if err != nil {
		if rc.fromZooCfg != nil {
			err = fmt.Errorf("%w\nkeys of zoo.cfg were read as follows: %s", err, strings.Join(rc.fromZooCfg, ", "))
		}
		return c, rc.withJAASFaults(err, jaasFaults)
	}
	err = rc.checkJAASFaults(c, jaasFaults)
	if err != nil {
		return config.Config{}, err
	}
	// Kafka does not open a key store that no listener uses, so a leftover one must not stop the start.
	listenersUseTLS := slices.ContainsFunc(c.Listeners, func(l config.Listener) bool { return l.TLS != nil })
	if files := cmp.Or(c.AdminTLS, c.ZooKeeperTLS); files != nil && !listenersUseTLS {
		if err := files.Check(); errors.Is(err, os.ErrNotExist) {
			c.AdminTLS, c.ZooKeeperTLS = nil, nil
			rc.note("ssl.keystore.location", "no listener uses TLS, and the ZooKeeper and admin ports will not accept it: "+err.Error())
		}
	}
	c.MarkImplied(func(key string) bool { _, isImplied := rc.implied[key]; return isImplied })
	c.Notes = slices.Concat(rc.notes, c.Notes)
	c.Providers = javaconf.ProvidersOf(rc.values)
	return c, c.CheckCertificates()
}
