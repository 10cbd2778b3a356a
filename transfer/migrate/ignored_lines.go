package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/migrate/ignored"
)

// This file blocks a migration if a line that the old server ignores would change the node's configuration. It
// loads that configuration without all such lines, and then adds one at a time.
//
// The old server is the Kafka or ZooKeeper that the node replaces, and whose file the node reads. Origin.FileValues has
// that file's values, and Origin.Takeover what was taken from the server's running JVM, such as --override arguments.

// suspect is a setting that the old server ignores.
type suspect struct {
	ignored.Line        // its Number is 0 for an argument of Kafka
	server, file string // the server's name, and its configuration file
}

// trial returns the node's configuration without some suspects.
type trial func(without []suspect) (config.Config, error)

// blockIgnoredLines needs the complete plan.
func (pl *planner) blockIgnoredLines(ctx context.Context, in *inspection) {
	zooKeeper := ignored.ZooKeeper{Version: sync.OnceValue(func() []int {
		if pl.ZooKeeperOnly && pl.Origin.Sighting.JVM.Known() { // such a host reads the znodes from files
			return zooKeeperVersion(ctx, zkclient.Dial, pl.Config.ZooKeeperListen)
		}
		return pl.ensembleVersion(ctx, in.tree)
	})}
	server := pl.oldServer(in.plan, zooKeeper)
	var changing, others []suspect
	for _, s := range append(pl.ownSuspects(server), pl.suspectArguments(in.plan)...) {
		if pl.changesPlan(s, in.plan) {
			changing = append(changing, s)
		} else {
			others = append(others, s)
		}
	}
	changing = append(changing, effective(others, func(without []suspect) (config.Config, error) {
		return pl.configWithout(without, in.plan)
	})...)
	if !pl.ZooKeeperOnly {
		changing = append(changing, pl.effectiveZooLines(in, zooKeeper)...)
	}
	for _, s := range changing {
		in.findings.block(pl.suspectRemedy(s, in.plan), "%s, but the node would apply it", s)
	}
}

// effective returns the suspects that must go for the node to behave as without any of them.
func effective(suspects []suspect, try trial) (changing []suspect) {
	if len(suspects) == 0 {
		return nil
	}
	want, err := try(suspects)
	if err != nil { // the configuration is valid only with some of them
		return suspects
	}
	isHarmless := func(without []suspect) bool {
		got, err := try(without)
		return err == nil && got.SameEffect(want)
	}
	if isHarmless(nil) {
		return nil
	}
	for i, s := range suspects {
		if !isHarmless(slices.Concat(changing, suspects[i+1:])) {
			changing = append(changing, s)
		}
	}
	return changing
}

// oldServer returns the server that the node's own file belongs to.
func (pl *planner) oldServer(p plan, zooKeeper ignored.ZooKeeper) ignored.Server {
	if pl.ZooKeeperOnly {
		return zooKeeper
	}
	return pl.kafka(p)
}

func (pl *planner) kafka(p plan) ignored.Kafka {
	k := ignored.Kafka{Release: p.Release}
	for _, l := range pl.Config.Listeners {
		if l.SASL != nil {
			k.SASLListeners = append(k.SASLListeners, strings.ToLower(l.Name))
		}
	}
	return k
}

// ensembleVersion returns the release of the first server that reports it, or nil.
func (pl *planner) ensembleVersion(ctx context.Context, tree *zkclient.Tree) []int {
	if !tree.Live {
		return nil
	}
	for _, addr := range pl.ZooKeeper.Addrs {
		// The ensemble's own dialer is needed for TLS. It comes second, because with SASL it begins a session.
		for _, dial := range []dialer{zkclient.Dial, pl.ZooKeeper.Dial} {
			if version := zooKeeperVersion(ctx, dial, addr); version != nil {
				return version
			}
		}
	}
	return nil
}

// isChosen reports whether the operator has decided the value of a key with --override, in this or an earlier step.
func (pl *planner) isChosen(key string) bool {
	return hasKey(pl.Overrides, key) || hasKey(pl.record.Overrides, key)
}

// ownSuspects returns the ignored lines of the node's own file that no override hides.
func (pl *planner) ownSuspects(server ignored.Server) (suspects []suspect) {
	lines, _ := ignored.Find(pl.File, server) // the file has been read, so it fails only if it is YAML
	t := pl.Origin.Takeover
	for _, l := range lines {
		if hasKey(pl.Origin.FileValues, l.Key) && !hasKey(t.Overrides, l.Key) && !pl.isChosen(l.Key) {
			suspects = append(suspects, suspect{l, pl.oldSystem(), pl.File})
		}
	}
	if len(suspects) == 0 || sameFile(t.JVM.File, pl.File) {
		return suspects
	}
	// A key that only an edited copy has was added for the node, and compareFiles reports it.
	running, _ := readSettings(t.JVM.File) // if it is unknown or unreadable, all lines count
	return slices.DeleteFunc(suspects, func(s suspect) bool { return len(running) > 0 && !hasKey(running, s.Key) })
}

// suspectArguments returns those of Kafka's --override arguments whose keys its release ignores.
func (pl *planner) suspectArguments(p plan) (suspects []suspect) {
	arguments := pl.Origin.Takeover.JVM.Overrides
	for _, key := range slices.Sorted(maps.Keys(arguments)) {
		reason := pl.kafka(p).Ignores(key)
		if reason.Why != "" && !pl.isChosen(key) {
			suspects = append(suspects, suspect{Key: key, Value: arguments[key], Reason: reason, server: "Kafka"})
		}
	}
	return suspects
}

// changesPlan covers the keys that the migration reads itself, and of which the node gets only what is derived.
func (pl *planner) changesPlan(s suspect, p plan) bool {
	applied := ""
	switch {
	case pl.ZooKeeperOnly && s.Key == "datalogdir":
		applied = pl.Properties["datadir"]
	case !pl.ZooKeeperOnly && s.Key == kafkaSessionKey:
		applied = fmt.Sprint(p.Release.SessionTimeoutMs())
	case !pl.ZooKeeperOnly && s.Key == "zookeeper.connect":
	default:
		return false
	}
	if s.Applied != nil {
		applied = *s.Applied
	}
	return strings.TrimSpace(s.Value) != strings.TrimSpace(applied)
}

// configWithout returns the configuration that a plan gives the node, if its file and Kafka's arguments lack
// some suspects.
func (pl *planner) configWithout(suspects []suspect, p plan) (config.Config, error) {
	file, t := maps.Clone(pl.Origin.FileValues), pl.Origin.Takeover
	t.Overrides = maps.Clone(t.Overrides)
	for _, s := range suspects {
		s.Undo(file)
		delete(t.Overrides, s.Key)
	}
	return pl.Origin.NodeConfig(file, t, func(s *Site) { s.record.plan = p })
}

// effectiveZooLines is effective for the zoo.cfg on a broker's host, of which the plan has a translation.
func (pl *planner) effectiveZooLines(in *inspection, server ignored.ZooKeeper) []suspect {
	z := in.plan.ZooKeeperPort
	lines, _ := ignored.Find(z.file(), server) // readZooKeeperPort has reported a failure
	entries, _ := readSettings(z.file())
	var suspects []suspect
	for _, l := range lines {
		suspects = append(suspects, suspect{l, "ZooKeeper", z.file()})
	}
	return effective(suspects, func(without []suspect) (config.Config, error) {
		entries := maps.Clone(entries)
		for _, s := range without {
			s.Undo(entries)
		}
		scratch := *in
		scratch.findings = nil
		settings := pl.translateZooKeeperPort(&scratch, z, entries).Settings
		p := in.plan
		p.Derived = maps.Clone(p.Derived)
		maps.DeleteFunc(p.Derived, func(key, _ string) bool { return hasKey(z.Settings, key) && key != zooKeeperListenerKey })
		maps.Copy(p.Derived, settings)
		return pl.configWithout(nil, p)
	})
}

// String never has the value, which may be a secret.
func (s suspect) String() string {
	if s.Number == 0 {
		return fmt.Sprintf("Kafka ignores its --override of %s, because %s", s.Key, s.Why)
	}
	return fmt.Sprintf("%s ignores line %d of %s (%s), because %s", s.server, s.Number, s.file, s.Written, s.Why)
}

func (pl *planner) suspectRemedy(s suspect, p plan) string {
	keys := []string{s.Key}
	settings, _, err := pl.Origin.TranslateZooCfg(map[string]string{s.Key: s.Value})
	if err == nil && len(settings) > 0 {
		keys = slices.Sorted(maps.Keys(settings))
	}
	var options []string
	for _, key := range keys {
		options = append(options, shell.Option("--override", key+"=VALUE"))
	}
	remedy := "delete the line"
	if s.Number == 0 {
		remedy = "restart Kafka without it"
	}
	remedy += ", or choose the node's value with " + strings.Join(options, " and ")
	if s.NeedsLaterRelease && s.server == "Kafka" && !p.Exact {
		remedy += fmt.Sprintf("; if Kafka is newer than %s, pass %s", p.Release, releaseFromCLI)
	}
	return remedy
}

// locatingKeys lead a migration to the server, its directories and its ensemble.
var locatingKeys = []string{"broker.id", "log.dirs", "log.dir", "zookeeper.connect", "datadir", "clientport", "clientportaddress"}

// withIgnoredLocation adds the ignored lines that may have misled a failed inspection to its error.
func (pl *planner) withIgnoredLocation(err error) error {
	for _, s := range pl.ownSuspects(pl.oldServer(plan{}, ignored.ZooKeeper{})) {
		if slices.Contains(locatingKeys, s.Key) {
			err = errors.Join(err, fmt.Errorf("%s, but this command has read it: delete the line", s))
		}
	}
	return err
}

// undoIgnoredLines gives running, the values of the server's own file, the values that the server applies. It skips
// the lines that the node's file has in an ignored form too, which blockIgnoredLines covers.
func (pl *planner) undoIgnoredLines(running map[string]string, p plan) {
	server := pl.oldServer(p, ignored.ZooKeeper{})
	own := pl.ownSuspects(server)
	lines, _ := ignored.Find(pl.Origin.Takeover.JVM.File, server) // the caller has read the file
	for _, l := range lines {
		if !slices.ContainsFunc(own, func(s suspect) bool { return s.Key == l.Key }) {
			l.Undo(running)
		}
	}
}
