package configload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file applies the takeover: the overrides, system properties and JAAS file that a migration keeps from the
// process of Kafka or ZooKeeper. It is stored with the site, which is the migration's state on this machine.
//
// The parameters file and plain are the results of Sources.read: the configuration file alone, and all
// sources without the takeover. The takeover can change the directories and thus the site, so the sources are
// merged again once it is known.

// mergeStored merges the sources with the state that a migration has stored. plain lacks that state.
func (s Sources) mergeStored(file, plain *rawConfig) (*rawConfig, error) {
	site, err := s.migratedSite(plain)
	if err != nil {
		return nil, err
	}
	t, err := site.StoredTakeover()
	if err != nil {
		return nil, err
	}
	if t.Empty() {
		return plain, plain.migrationErr
	}
	rc, err := s.mergeWith(file, t)
	if err != nil {
		return nil, err
	}
	if rc.migrationErr == nil && !rc.migration.Begun() {
		return nil, fmt.Errorf("the configuration leads to %s, which lacks the migrated data: set the absolute directories in %s",
			cmp.Or(rc.get("datadir"), rc.dataDir()), t.OverridesFile)
	}
	return rc, rc.migrationErr
}

// migratedSite follows the pointer beside the configuration file, unless the sources lead to a migration
// themselves or a flag or variable names the directories.
func (s Sources) migratedSite(plain *rawConfig) (*migrate.Site, error) {
	if s.File == "" || plain.migration.Begun() || s.namesDirectories() {
		return plain.migration, nil
	}
	found := plain.migration
	var choices []string
	for _, p := range takeover.Pointers(s.File) {
		site, err := migrate.Locate(p.Get)
		if err != nil {
			return nil, err
		}
		if site.Begun() {
			found = site
			choices = append(choices, shell.Option("--override", p))
		}
	}
	if len(choices) > 1 {
		return nil, fmt.Errorf("several migrated nodes share %s: pass %s", s.File, strings.Join(choices, " or "))
	}
	return found, nil
}

// namesDirectories reports whether a flag or a variable names the node's directories.
func (s Sources) namesDirectories() bool {
	rc := &rawConfig{values: map[string]string{}}
	explicit, _ := s.explicit() // mergeWith reports both errors
	_ = rc.readEnvironment(s.Environ, explicit)
	return slices.ContainsFunc(takeover.DirectoryKeys, func(key string) bool { return rc.values[key] != "" })
}

// mergeRunning merges the sources with the running server that they describe, or else with the stored state.
func (s Sources) mergeRunning(file, plain *rawConfig, overrides map[string]string) (*rawConfig, migrate.Sighting, error) {
	site, err := s.migratedSite(plain)
	if err != nil {
		return nil, migrate.Sighting{}, err
	}
	search := migrate.Search{
		File:          s.File,
		Named:         plain.migration,
		Prepared:      site,
		Explicit:      s.namesDirectories(),
		ZooKeeperAddr: plain.zooKeeperServerAddr(),
	}
	seen, err := search.Run(context.Background())
	if err != nil {
		return nil, seen, err
	}
	if seen.JVM.Known() {
		running, err := s.mergeWith(file, takeover.Of(seen.JVM, file.values))
		if err != nil {
			return nil, seen, err
		}
		site = running.migration
	}
	t, err := site.PlanTakeover(seen.JVM, file.values, overrides)
	if err != nil {
		return nil, seen, err
	}
	rc, err := s.mergeWith(file, t)
	if err != nil {
		return nil, seen, err
	}
	return rc, seen, rc.migrationErr
}

// zooKeeperServerAddr returns the client port of the server that a zoo.cfg configures.
func (rc *rawConfig) zooKeeperServerAddr() string {
	port := cmp.Or(rc.get("clientport"), rc.get("zookeeper.port"))
	if port == "" {
		return rc.get("zookeeper.listener")
	}
	return net.JoinHostPort(strings.Trim(rc.get("clientportaddress"), "[]"), port)
}

// applyArguments puts the server's overrides and working directory into the values of the file.
func (rc *rawConfig) applyArguments() {
	t := rc.takeover
	for _, key := range slices.Sorted(maps.Keys(t.Overrides)) {
		inFile, set := rc.values[key]
		if set && strings.TrimSpace(inFile) != t.Overrides[key] && t.OverridesFile != "" {
			rc.note(key, "the configuration file's value is overridden, as it was for Kafka: to change that, edit "+t.OverridesFile)
		}
		rc.values[key] = t.Overrides[key]
	}
	t.JVM.MakeAbsolute(rc.values)
}

// applySystemProperties adds the server's system properties and JAAS file where no source has its own.
func (rc *rawConfig) applySystemProperties() {
	t := rc.takeover
	own := rc.system
	rc.system = map[string]string{}
	maps.Copy(rc.system, t.JVM.System)
	maps.Copy(rc.system, own)
	file, given := rc.values[javaconf.JAASProperty]
	repeatsServer := file == t.JVM.System[javaconf.JAASProperty] // and may be relative to its directory
	if t.JAAS != "" && (!given || repeatsServer) {
		rc.values[javaconf.JAASProperty] = t.JAAS
		rc.inheritedJAAS = !given
	}
}

// noteOpenFiles warns of a lower limit than the server's. Only whatever starts the node can raise it.
func (rc *rawConfig) noteOpenFiles() {
	const ample = 1 << 18
	own, before := uint64(platform.OpenFiles()), rc.takeover.JVM.OpenFiles
	if own > 0 && own+1 < min(before, ample) { // the Go runtime stays one below the hard limit
		rc.note("open files", fmt.Sprintf("the limit is %d, but was %d before the migration: "+
			"raise it with LimitNOFILE or ulimit -n", own, before))
	}
}

// translateZooEntries returns the node's settings for entries of a zoo.cfg, and notes on the rest.
func translateZooEntries(entries map[string]string) (map[string]string, []config.Note, error) {
	rc := &rawConfig{values: map[string]string{}}
	rest := maps.Clone(entries)
	err := rc.translateZooCfg(rest)
	rc.noteUntranslated(rest)
	return rc.values, rc.notes, err
}
