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

// This file applies what a migration takes over from the process of Kafka or ZooKeeper.
//
// The parameters file and plain are the results of Sources.read: the configuration file alone, and all
// sources without the takeover. The takeover can change the directories and thus the site, so the sources are
// merged again once it is known.

// mergeStored merges the sources with the state that a migration has stored. plain lacks that state.
func (s Sources) mergeStored(file, plain *gathered) (*gathered, error) {
	site, err := s.migratedSite(plain)
	if err != nil {
		return nil, err
	}
	t, err := site.StoredTakeover()
	if err != nil {
		return nil, err
	}
	if t.Empty() {
		return plain, plain.siteErr
	}
	g, err := s.mergeWith(file, t)
	if err != nil {
		return nil, err
	}
	if g.siteErr == nil && !g.site.Begun() {
		return nil, fmt.Errorf("the configuration leads to %s, which lacks the migrated data: set the absolute directories in %s",
			cmp.Or(g.get("datadir"), g.dataDir()), t.OverridesFile)
	}
	return g, g.siteErr
}

// migratedSite follows the pointer beside the configuration file, unless the sources lead to a migration
// themselves or a flag or variable names the directories.
func (s Sources) migratedSite(plain *gathered) (*migrate.Site, error) {
	if s.File == "" || plain.site.Begun() || s.namesDirectories() {
		return plain.site, nil
	}
	found := plain.site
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
	g := &gathered{values: map[string]string{}}
	explicit, _ := s.explicit() // mergeWith reports both errors
	_ = g.readEnvironment(s.Environ, explicit)
	return slices.ContainsFunc(takeover.DirectoryKeys, func(key string) bool { return g.values[key] != "" })
}

// mergeRunning merges the sources with the running server that they describe, or else with the stored state.
func (s Sources) mergeRunning(file, plain *gathered, overrides map[string]string) (*gathered, migrate.Sighting, error) {
	site, err := s.migratedSite(plain)
	if err != nil {
		return nil, migrate.Sighting{}, err
	}
	search := migrate.Search{
		File:          s.File,
		Named:         plain.site,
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
		site = running.site
	}
	t, err := site.PlanTakeover(seen.JVM, file.values, overrides)
	if err != nil {
		return nil, seen, err
	}
	g, err := s.mergeWith(file, t)
	if err != nil {
		return nil, seen, err
	}
	return g, seen, g.siteErr
}

// zooKeeperServerAddr returns the client port of the server that a zoo.cfg configures.
func (g *gathered) zooKeeperServerAddr() string {
	port := cmp.Or(g.get("clientport"), g.get("zookeeper.port"))
	if port == "" {
		return g.get("zookeeper.listener")
	}
	return net.JoinHostPort(strings.Trim(g.get("clientportaddress"), "[]"), port)
}

// applyArguments puts the server's overrides and working directory into the values of the file.
func (g *gathered) applyArguments() {
	t := g.takeover
	for _, key := range slices.Sorted(maps.Keys(t.Overrides)) {
		inFile, set := g.values[key]
		if set && strings.TrimSpace(inFile) != t.Overrides[key] && t.OverridesFile != "" {
			g.note(key, "the configuration file's value is overridden, as it was for Kafka: to change that, edit "+t.OverridesFile)
		}
		g.values[key] = t.Overrides[key]
	}
	t.JVM.MakeAbsolute(g.values)
}

// applySystemProperties adds the server's system properties and JAAS file where no source has its own.
func (g *gathered) applySystemProperties() {
	t := g.takeover
	own := g.system
	g.system = map[string]string{}
	maps.Copy(g.system, t.JVM.System)
	maps.Copy(g.system, own)
	file, given := g.values[javaconf.JAASProperty]
	repeatsServer := file == t.JVM.System[javaconf.JAASProperty] // and may be relative to its directory
	if t.JAAS != "" && (!given || repeatsServer) {
		g.values[javaconf.JAASProperty] = t.JAAS
		g.inheritedJAAS = !given
	}
}

// noteOpenFiles warns of a lower limit than the server's. Only whatever starts the node can raise it.
func (g *gathered) noteOpenFiles() {
	const ample = 1 << 18
	own, before := uint64(platform.OpenFiles()), g.takeover.JVM.OpenFiles
	if own > 0 && own+1 < min(before, ample) { // the Go runtime stays one below the hard limit
		g.note("open files", fmt.Sprintf("the limit is %d, but was %d before the migration: "+
			"raise it with LimitNOFILE or ulimit -n", own, before))
	}
}

// translateZooEntries returns the node's settings for entries of a zoo.cfg, and notes on the rest.
func translateZooEntries(entries map[string]string) (map[string]string, []config.Note, error) {
	g := &gathered{values: map[string]string{}}
	rest := maps.Clone(entries)
	err := g.translateZooCfg(rest)
	g.noteUntranslated(rest)
	return g.values, g.notes, err
}
