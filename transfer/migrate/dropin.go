package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file writes the systemd drop-in that runs the node in place of the old server, and checks an installed unit
// against the same needs. Origin.Takeover has what was taken over from the old server's running JVM, such as its
// system properties and --override arguments, and Origin.FileValues the configuration file as it is written.

// nodeStartup describes how this host's node is started: its arguments, its environment, and the paths to which
// its systemd unit must give it access. It writes nothing.
type nodeStartup struct {
	invocation
	configuration
	Overrides map[string]string
	Unit      string
}

func (h *Host) newNodeStartup() *nodeStartup {
	return &nodeStartup{
		invocation:    h.invocation(),
		configuration: h.configuration(),
		Overrides:     h.Overrides,
		Unit:          h.Unit,
	}
}

// DropIn adapts the packaged systemd unit to an adopted host.
type DropIn struct {
	Text string `json:"dropIn"`
}

func (d *DropIn) String() string { return d.Text }

// DropIn runs the service as the old system's user, with its configuration and access to its files.
func (h *Host) DropIn() (*DropIn, error) {
	binary, binaryErr := os.Executable()
	cwd, cwdErr := os.Getwd()
	if err := errors.Join(h.requireDirs(), binaryErr, cwdErr); err != nil {
		return nil, err
	}
	startup := h.newNodeStartup()
	name, group := ownerNames(h.disks[0].source)
	command := quoteWord(binary)
	for _, arg := range startup.serverArguments() {
		command += " " + quoteWord(arg)
	}
	lines := []string{
		"[Unit]",
		// A failed disk other than the first must not stop the node.
		"RequiresMountsFor=" + quoteWord(absolute(h.disks[0].source)),
		"",
		"[Service]",
		"User=" + name,
		"Group=" + group,
		"ExecStart=", // clears that of the packaged unit
		"ExecStart=" + strings.ReplaceAll(command, "$", "$$"),
	}
	options := startup.unitOptions()
	if options != "" {
		lines = append(lines, "Environment="+quoteWord("KAFKA_OPTS="+options))
	}
	if h.Origin.Takeover.JVM.OpenFiles > packagedOpenFiles {
		lines = append(lines, fmt.Sprint("LimitNOFILE=", h.Origin.Takeover.JVM.OpenFiles))
	}
	paths := startup.servicePaths()
	if hasRelativePath(paths) {
		lines = append(lines, "WorkingDirectory="+strings.ReplaceAll(cwd, "%", "%%"))
		if _, listed := paths[cwd]; !listed {
			paths[cwd] = false
		}
	} else {
		lines = append(lines, "WorkingDirectory=/") // before systemd 235, the state directory is not given to this user
	}
	isPrivileged := func(l config.Listener) bool { return l.Port > 0 && l.Port < 1024 }
	if slices.ContainsFunc(h.Config.Listeners, isPrivileged) {
		lines = append(lines, "CapabilityBoundingSet=CAP_NET_BIND_SERVICE", "AmbientCapabilities=CAP_NET_BIND_SERVICE")
	}
	paths[binary] = false
	_, directives := unreachable(packagedUnit, paths)
	for _, directive := range directives {
		lines = append(lines, directive)
		path, writable := strings.CutPrefix(directive, "ReadWritePaths=")
		if writable {
			lines = append(lines, "ReadWriteDirectories="+path) // its name before systemd 231
		}
	}
	return &DropIn{strings.Join(lines, "\n") + "\n"}, nil
}

// ownerNames returns the user and the group that own the files in dir, as numbers if they have no names.
func ownerNames(dir string) (name, group string) {
	owner, _ := ownerOf(dir) // the directory exists
	name = strconv.Itoa(owner.UID)
	group = strconv.Itoa(owner.GID)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	if g, err := user.LookupGroupId(group); err == nil {
		group = g.Name
	}
	return name, group
}

// pathAccess has the paths that the node opens. The value is true if it writes there, and false if it only reads.
type pathAccess map[string]bool

func hasRelativePath(paths pathAccess) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(paths)), func(path string) bool { return !filepath.IsAbs(path) })
}

// packagedOpenFiles is LimitNOFILE of the packaged unit.
const packagedOpenFiles = 1 << 20

// propertyOption matches a -D option and its name.
var propertyOption = lazyregexp.New(`(?:^|\s)["']?-D([^=\s]+)(?:"[^"]*"|\S)*`)

// unitOptions returns the system properties in this command's KAFKA_OPTS that the node would otherwise
// lack. Every user can read a unit, so a password is included only if the JAAS file refers to it.
func (ns *nodeStartup) unitOptions() string {
	jaas, _ := textfile.ReadUnchecked(ns.Properties[javaconf.JAASProperty]) // an error is reported with the configuration
	var options []string
	for _, m := range propertyOption.FindAllStringSubmatch(os.Getenv("KAFKA_OPTS"), -1) {
		option, name := strings.TrimSpace(m[0]), m[1]
		stored, isStored := ns.Origin.Takeover.JVM.System[name]
		takenOver := isStored && stored == javaconf.SystemProperties(option)[name]
		unusedSecret := secretProperty.MatchString(name) && !strings.Contains(jaas, "${"+name+"}")
		if !takenOver && !unusedSecret {
			options = append(options, option)
		}
	}
	return strings.Join(options, " ")
}

var secretProperty = lazyregexp.New(`(?i)pass|secret|token|key$|digest`)

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

var (
	pathInText  = lazyregexp.New(`/[^\s"',;:}]+`)
	commentLine = lazyregexp.New(`(?m)^\s*(#|//).*`)
)

// servicePaths returns what the node opens, and whether it writes there: its directories, and every
// file that its settings, config providers or JAAS file name.
func (ns *nodeStartup) servicePaths() pathAccess {
	mentions := slices.Collect(maps.Values(ns.Properties))
	_, exporter := ns.exporter()
	mentions = append(mentions, exporter[exporterRulesKey], ns.record.ZooKeeperPort.keytab())
	// An error is reported with the configuration.
	jaas, _ := javaconf.ReadJAAS(ns.Properties[javaconf.JAASProperty], ns.Origin.Takeover.JVM.System)
	written := lowerKeys(ns.Origin.FileValues) // unlike Properties, it has the paths of config providers
	maps.Copy(written, ns.Origin.Takeover.Overrides)
	ns.Origin.Takeover.JVM.MakeAbsolute(written)
	text := strings.Join(slices.AppendSeq(slices.Clone(mentions), maps.Values(written)), "\n") + "\n" + ns.unitOptions()
	for _, modules := range jaas {
		text += "\n" + ns.Origin.Takeover.JVM.AbsoluteLogin(strings.Join(modules, " "))
	}
	for _, file := range []string{ns.File, ns.Properties[javaconf.JAASProperty]} {
		content, _ := textfile.ReadUnchecked(file) // an error is reported with the configuration
		text += "\n" + commentLine.ReplaceAllString(content, "")
	}
	paths := pathAccess{absolute(ns.File): false}
	for _, path := range append(mentions, pathInText.FindAllString(text, -1)...) {
		if info, err := os.Stat(path); err == nil && (filepath.IsAbs(path) || info.Mode().IsRegular()) {
			paths[filepath.Clean(path)] = false
		}
	}
	for _, d := range ns.disks {
		paths[d.source] = true
	}
	return paths
}

// unreachable returns the paths that a unit hides or makes read-only, and the directives that lift that.
func unreachable(u unit, paths pathAccess) (hidden, directives []string) {
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		target, err := filepath.EvalSymlinks(absolute(path))
		if err != nil {
			target = absolute(path)
		}
		// A symbolic link need only be readable, even if the node writes to its target.
		lacking := append(u.lacks(absolute(path), false), u.lacks(target, paths[path])...)
		if len(lacking) > 0 {
			hidden = append(hidden, path)
			directives = append(directives, lacking...)
		}
	}
	slices.Sort(directives)
	return hidden, slices.Compact(directives)
}

// checkUnit passes to report whatever keeps the installed unit from running this node. If none is
// installed, it warns of the packaged unit's sandbox.
func (ns *nodeStartup) checkUnit(dirs []string, findings *Findings, report func(remedy, format string, args ...any)) {
	if ns.Unit == "" {
		return
	}
	name := strings.TrimSuffix(ns.Unit, ".service") + ".service"
	remedy := fmt.Sprintf("save the output of %s as /etc/systemd/system/%s.d/kafka.conf, "+
		"or pass --unit= if systemd will not run the node",
		ns.command("migrate drop-in"), name)
	u, err := readUnit(dirs, name)
	switch {
	case err != nil:
		report("run this as root", "cannot read %s (%v)", name, err)
		return
	case u == nil && name != DefaultUnit:
		report("correct --unit", "the systemd unit %s is not installed", name)
		return
	case u == nil:
		u = packagedUnit
		report = findings.warn
	default:
		for _, problem := range ns.unitProblems(u) {
			report(remedy, "%s %s", name, problem)
		}
	}
	if hidden, directives := unreachable(u, ns.servicePaths()); len(hidden) > 0 {
		report(remedy, "the sandbox of %s denies access to %s unless it has %s",
			name, display.Abbreviate(hidden), strings.Join(directives, ", "))
	}
}

func (ns *nodeStartup) unitProblems(u unit) (problems []string) {
	uid := cmp.Or(u.last("User"), "0")
	if account, err := user.Lookup(uid); err == nil {
		uid = account.Uid
	}
	if owner, _ := ownerOf(ns.disks[0].source); uid != "0" && uid != strconv.Itoa(owner.UID) {
		problems = append(problems, fmt.Sprintf("runs as %s, but %s's files belong to user %d",
			u.last("User"), ns.oldSystem(), owner.UID))
	}
	if u["EnvironmentFile"] != nil { // it may supply the rest
		return problems
	}
	arguments := strings.Join(append(u.words("ExecStart"), u.words("Environment")...), " ")
	if !strings.Contains(strings.ReplaceAll(arguments, "$$", "$"), absolute(ns.File)) {
		problems = append(problems, "does not start the node with "+absolute(ns.File))
	}
	// A pointer names the node's directories if its file does not: as an --override, or in a file beside that one.
	p, needed := ns.pointer(ns.Origin)
	followsPointer := !strings.Contains(arguments, p.Key+"=") && slices.Contains(takeover.Pointers(ns.File), p)
	repeatsPointer := slices.Contains(u.words("ExecStart"), strings.ReplaceAll(p.String(), "$", "$$"))
	if needed && !followsPointer && !repeatsPointer {
		problems = append(problems, "does not start the node with "+shell.Option("--override", p))
	}
	if ns.unitOptions() != "" && !strings.Contains(arguments, "KAFKA_OPTS=") {
		problems = append(problems, "lacks the KAFKA_OPTS of this command")
	}
	return problems
}
