package migrate

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// A server's configuration file may not have all that it runs with: its arguments, system properties and working
// directory add to it. Prepare and Adopt store this takeover, so that the node has it after the server has gone.

// Origin is where a Host's Properties come from.
type Origin struct {
	FileValues map[string]string // of Host.File alone, as written
	Sighting   Sighting          // when the command began
	Takeover   takeover.State    // from Sighting, or else from an earlier step
	// TranslateZooCfg returns the node's settings for entries of a zoo.cfg, and notes on the rest.
	TranslateZooCfg func(entries map[string]string) (map[string]string, []config.Note, error)
	// NodeConfig returns the configuration that the adopted node would have with other FileValues and another
	// Takeover. It lets prepare change the Site that these lead to, which is a copy.
	NodeConfig func(file map[string]string, t takeover.State, prepare func(*Site)) (config.Config, error)
}

// Begun reports whether the directories hold the state of a migration.
func (s *Site) Begun() bool { return s.record.Phase != "" }

// StoredTakeover returns what the last Prepare or Adopt has stored, with the operator's later edits.
func (s *Site) StoredTakeover() (takeover.State, error) {
	t := s.record.Takeover
	if !s.Begun() {
		return t, nil
	}
	t.OverridesFile = s.file(overridesFile)
	if s.record.HasOverridesFile && !exists(t.OverridesFile) {
		return t, fmt.Errorf("%s is missing, and had settings that Kafka ran with: "+
			"restore it, or create it empty if the configuration file has them now",
			t.OverridesFile)
	}
	values, err := readProperties(t.OverridesFile)
	t.Overrides = lowerKeys(values)
	return t, err
}

// PlanTakeover combines a running server, if it is known, with the stored state and with this command's
// overrides. The operator's overrides win, and join the server's wherever the file would otherwise
// undo them at the node's start.
func (s *Site) PlanTakeover(running takeover.JVM, file, overrides map[string]string) (takeover.State, error) {
	stored, err := s.StoredTakeover()
	if err != nil {
		return stored, err
	}
	t := stored
	t.Overrides = lowerKeys(stored.Overrides)
	if running.Known() {
		t = takeover.Of(running, file)
	}
	chosen := map[string]string{} // those of the operator's overrides that are stored with the server's
	for key, value := range s.record.Overrides {
		if hasKey(t.Overrides, key) || hasKey(stored.Overrides, key) {
			chosen[key] = value
		}
	}
	for key, value := range overrides {
		conflicts := hasKey(file, key) && file[key] != value
		locates := !hasKey(file, key) && slices.Contains(takeover.DirectoryKeys, key)
		replacesOverride := hasKey(t.Overrides, key) || hasKey(chosen, key)
		if conflicts || locates || replacesOverride {
			chosen[key] = value
		}
	}
	takeover.JVM{Dir: absolute(".")}.MakeAbsolute(chosen)
	maps.Copy(t.Overrides, chosen)
	return t, nil
}

// storeOverrides must precede the record, which declares that the file exists.
func (imp *importer) storeOverrides(p plan) error {
	if !p.HasOverridesFile && !exists(imp.file(overridesFile)) {
		return nil
	}
	return vfs.WriteSecret(vfs.OS(), imp.file(overridesFile), imp.Origin.Takeover.FormatOverrides())
}

// pointer returns the setting that names this host's directories. needed is false if the
// configuration file leads there by itself, from any working directory.
func (s *Site) pointer(origin Origin) (p takeover.Pointer, needed bool) {
	var dirs []string
	for _, d := range s.disks {
		dirs = append(dirs, absolute(d.source))
	}
	p = takeover.Pointer{Key: "log.dirs", Dirs: strings.Join(dirs, ",")}
	if s.ZooKeeperOnly {
		p.Key = "datadir"
	}
	if origin.Takeover.Empty() {
		return p, false
	}
	named, _ := Locate(func(key string) string { return strings.TrimSpace(origin.FileValues[key]) }) // only its paths matter
	return p, len(named.disks) == 0 || named.disks[0].source != dirs[0]
}

// storePointer must run before the command gives up root.
func (imp *importer) storePointer(in *inspection) {
	p, needed := imp.pointer(imp.Origin)
	if !needed {
		return
	}
	err := p.Store(imp.File, in.plan.Node)
	if err != nil {
		in.findings.warn("run this as root, or pass "+shell.Option("--override", p)+" to every later command, including the server",
			"%s does not lead to the directories in use, and no pointer to them can be stored beside it (%v)", imp.File, err)
	}
}

// absoluteOverrides returns the operator's overrides for use in another working directory.
func absoluteOverrides(given map[string]string) map[string]string {
	overrides := lowerKeys(given)
	takeover.JVM{Dir: absolute(".")}.MakeAbsolute(overrides)
	return overrides
}

// serverArguments returns the arguments that start this host's node. They repeat the pointer, because
// configuration management may delete unknown files.
func (ns *nodeStartup) serverArguments() []string {
	overrides := absoluteOverrides(ns.Overrides)
	p, needed := ns.pointer(ns.Origin)
	if needed {
		overrides[p.Key] = p.Dirs
	}
	args := []string{"server", "--config", absolute(ns.File)}
	for _, key := range slices.Sorted(maps.Keys(overrides)) {
		args = append(args, "--override", key+"="+overrides[key])
	}
	return args
}

// requireZooKeeperKeytab runs as the node's user, which need not be ZooKeeper's.
func (imp *importer) requireZooKeeperKeytab(p plan) error {
	keytab := p.ZooKeeperPort.keytab()
	if keytab == "" || hasKey(imp.Properties, zooKeeperLoginKey) {
		return nil
	}
	f, err := os.Open(keytab)
	if err != nil {
		return fmt.Errorf("the node needs ZooKeeper's keytab (%w): let user %d read it", err, os.Geteuid())
	}
	return f.Close()
}

func hasKey(values map[string]string, key string) bool {
	_, ok := values[key]
	return ok
}

// lowerKeys returns a copy with lower-case keys, which is never nil.
func lowerKeys(values map[string]string) map[string]string {
	lower := map[string]string{}
	for key, value := range values {
		lower[strings.ToLower(key)] = value
	}
	return lower
}
