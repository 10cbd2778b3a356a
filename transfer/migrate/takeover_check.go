package migrate

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// t.JVM describes the old server's process, as this command or an earlier step has found it. It is Known if
// either has, and its File is the configuration file on the command line. t.Overrides are the settings that
// the node applies over its own file: the server's --override arguments, and some of the operator's (takeover.go).

var argumentsRemedy = "pass its --override arguments to this command, " +
	"and its JAAS file as " + shell.Option("--override", javaconf.JAASProperty+"=FILE")

// planTakeover reports every reason why the node's configuration may not be the one that is running.
func (pl *planner) planTakeover(in *inspection) {
	t := pl.Origin.Takeover
	failure := pl.Origin.Sighting.Failure // why this command could not inspect a running server
	in.plan.Takeover = t
	in.plan.HasOverridesFile = len(t.Overrides) > 0
	f := &in.findings
	switch stopped := errors.Is(failure, process.ErrNone); {
	case !t.JVM.Known():
		f.warn("run this as root while it serves, or "+argumentsRemedy,
			"%s's process cannot be inspected (%v), so only %s is taken over. "+
				"An argument that it lacks may decide retention or access",
			pl.oldSystem(), failure, pl.File)
	case failure != nil && !stopped:
		f.warn("if they have changed, "+argumentsRemedy,
			"%s's process cannot be inspected (%v), so the arguments from an earlier step apply", pl.oldSystem(), failure)
	case t.JVM.ArgumentsError != nil:
		f.warn(argumentsRemedy, "the arguments of process %d are unknown, because it names an unreadable file (%v). "+
			"They may decide retention or access", t.JVM.PID, t.JVM.ArgumentsError)
	case t.JVM.File == "":
		f.warn(argumentsRemedy, "the arguments of process %d are unknown, because its command line is truncated, "+
			"has an unknown main class or names an unreadable file. "+
			"They may decide retention or access", t.JVM.PID)
	case !stopped:
		pl.compareFiles(f, in.plan)
		pl.compareArguments(f)
		f.warnIfEdited(t.JVM)
	}
	pl.compareEnvironment(f)
}

// protectiveKey matches the keys that decide what is deleted and who has access.
var protectiveKey = lazyregexp.New(`^(log|offsets)\.(.*retention\.(ms|minutes|hours|bytes)|cleanup\.policy)$|` +
	`^authorizer\.|^super\.users$|^allow\.everyone|ssl\.client\.auth$`)

// compareFiles accepts an edited copy of the server's file, unless it changes retention or access
// without an --override that confirms this.
func (pl *planner) compareFiles(f *Findings, p plan) {
	t := pl.Origin.Takeover
	if sameFile(t.JVM.File, pl.File) {
		return
	}
	running, err := readSettings(t.JVM.File)
	if errors.Is(err, textfile.ErrEncoding) {
		f.block("", "%s's own file cannot be compared with %s: %v", pl.oldSystem(), pl.File, err)
		return
	}
	if err != nil || len(running) == 0 {
		f.warn("make sure that "+pl.File+" has the same settings",
			"%s runs with %s, which cannot be read", pl.oldSystem(), t.JVM.File)
		return
	}
	pl.undoIgnoredLines(running, p)
	var protective, others []string
	for _, key := range differingKeys(running, pl.Origin.FileValues) {
		switch {
		case hasKey(t.Overrides, key), pl.isChosen(key):
		case protectiveKey.MatchString(key):
			protective = append(protective, key)
		default:
			others = append(others, key)
		}
	}
	const differs = "%s runs with %s, which differs from %s in %s"
	if len(protective) > 0 {
		f.block("pass the file in use as --config, or confirm each value with --override KEY=VALUE",
			differs, pl.oldSystem(), t.JVM.File, pl.File, strings.Join(protective, ", "))
	}
	if len(others) > 0 {
		f.warn("the node will use the latter", differs, pl.oldSystem(), t.JVM.File, pl.File, strings.Join(others, ", "))
	}
}

func (pl *planner) compareArguments(f *Findings) {
	t := pl.Origin.Takeover
	earlier := pl.record.Takeover.JVM
	changed := differingKeys(earlier.Overrides, t.JVM.Overrides)
	if earlier.Known() && len(changed) > 0 {
		f.warn("the running ones are taken over",
			"Kafka has restarted with other arguments for %s since the last `migrate prepare`", strings.Join(changed, ", "))
	}
	replaced := slices.DeleteFunc(differingKeys(t.JVM.Overrides, t.Overrides), func(key string) bool {
		return !hasKey(t.JVM.Overrides, key)
	})
	if len(replaced) > 0 {
		f.warn("to change that, pass another --override to `migrate prepare`",
			"your --override replaces Kafka's own for %s", strings.Join(replaced, ", "))
	}
}

// compareEnvironment reports where this command's variables hide the server's. The node may start without them.
func (pl *planner) compareEnvironment(f *Findings) {
	t := pl.Origin.Takeover
	const remedy = "unset it, unless the node will always have it too"
	own := javaconf.SystemProperties(os.Getenv("KAFKA_OPTS"))[javaconf.JAASProperty]
	bothHaveJAAS := own != "" && t.JAAS != ""
	if bothHaveJAAS && own != t.JVM.System[javaconf.JAASProperty] && !sameFile(own, t.JAAS) {
		f.warn(remedy, "this command's KAFKA_OPTS replaces %s's JAAS file %s with %s", pl.oldSystem(), t.JAAS, own)
	}
	for _, name := range slices.Sorted(maps.Keys(t.Variables)) {
		value, set := os.LookupEnv(name)
		if set && value != t.Variables[name] {
			f.warn(remedy, "this command's variable %s replaces Kafka's, which has another value", name)
		}
	}
	if t.JAAS == "" && t.JVM.JAAS() != "" {
		f.warn("restore it if it has users", "%s's JAAS file %s does not exist", pl.oldSystem(), t.JVM.JAAS())
	}
}

// warnIfEdited reports the files that a server has read at its start and that have changed since.
func (f *Findings) warnIfEdited(j takeover.JVM) {
	const precision = 2 * time.Second // of j.Started
	for _, file := range []string{j.File, j.JAAS()} {
		info, err := os.Stat(file)
		if err == nil && info.ModTime().After(j.Started.Add(precision)) {
			f.warn("the node will apply the changes, as a restart would",
				"%s has changed since process %d started at %s", file, j.PID, j.Started.Format(time.DateTime))
		}
	}
}

// differingKeys returns the sorted keys whose values differ. A missing key equals an empty value.
func differingKeys(a, b map[string]string) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool {
		return strings.TrimSpace(a[key]) == strings.TrimSpace(b[key])
	})
}
