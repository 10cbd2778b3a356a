package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file shows the operator what the node takes over from the running Kafka and ZooKeeper besides their
// configuration files: arguments, variables and system properties. Origin.Takeover has those of the server that
// --config belongs to, and plan.ZooKeeperPort the translated settings of the host's ZooKeeper server.

// ServerReport lists what the node takes over from a server besides the file of --config. It has no secrets.
type ServerReport struct {
	Server    string            `json:"server"`
	PID       int               `json:"pid,omitempty"`
	Dir       string            `json:"workingDirectory,omitempty"`
	Settings  map[string]string `json:"settings,omitempty"`
	Variables []string          `json:"variables,omitempty"`
	LeftOut   map[string]string `json:"leftOut,omitempty"` // the reasons, by key or option
}

// TakeoverReport covers the servers of one host.
type TakeoverReport []ServerReport

func (r TakeoverReport) String() string {
	var b strings.Builder
	for _, s := range r {
		fmt.Fprintf(&b, "\nTaken over from %s:\n", s.Server)
		if s.Dir != "" {
			fmt.Fprintf(&b, "  the working directory %s of process %d, for relative paths\n", s.Dir, s.PID)
		}
		for _, name := range s.Variables {
			fmt.Fprintf(&b, "  the variable %s\n", name)
		}
		for _, key := range slices.Sorted(maps.Keys(s.Settings)) {
			fmt.Fprintf(&b, "  %s=%s\n", key, s.Settings[key])
		}
		byReason := map[string][]string{}
		for _, name := range slices.Sorted(maps.Keys(s.LeftOut)) {
			byReason[s.LeftOut[name]] = append(byReason[s.LeftOut[name]], name)
		}
		if len(byReason) > 0 {
			fmt.Fprintln(&b, "Left out:")
		}
		for _, reason := range slices.Sorted(maps.Keys(byReason)) {
			fmt.Fprintf(&b, "  %s: %s\n", strings.Join(byReason[reason], ", "), reason)
		}
	}
	return b.String()
}

func (cfg configuration) takeoverReport(p plan) (r TakeoverReport) {
	t := cfg.Origin.Takeover
	z := p.ZooKeeperPort
	own := lowerKeys(t.Overrides)
	if t.JAAS != "" {
		own[javaconf.JAASProperty] = t.JAAS
	}
	zooKeeper := lowerKeys(z.Settings)
	if cfg.isZooCfg {
		maps.Copy(zooKeeper, own)
	} else if !t.Empty() {
		if hasKey(p.Derived, exporterListenerKey) {
			_, exporter := cfg.exporter()
			maps.Copy(own, exporter)
		}
		kafka := cfg.serverReport("Kafka", t.JVM, own)
		kafka.Variables = slices.Sorted(maps.Keys(t.Variables))
		r = append(r, kafka)
	}
	if len(zooKeeper) == 0 {
		return r
	}
	s := cfg.serverReport("ZooKeeper", z.JVM, zooKeeper)
	maps.DeleteFunc(s.LeftOut, func(option, _ string) bool {
		_, translated := zooCfgKey(strings.TrimPrefix(option, "-D"))
		return translated
	})
	maps.Copy(s.LeftOut, z.LeftOut)
	for _, note := range cfg.Config.Notes {
		if cfg.isZooCfg && hasKey(cfg.Properties, note.Key) && !handledElsewhere.MatchString(note.Key) {
			s.LeftOut[note.Key] = note.Why
		}
	}
	return append(r, s)
}

// reportedProperty matches the system properties that are taken over, or that checkMonitoring covers.
var reportedProperty = lazyregexp.New(`^(java\.security\.auth\.login\.config|zookeeper\.sasl\.client(config)?|` +
	`com\.sun\.management\..*|java\.rmi\..*|log4j.*|kafka\.logs\.dir)$`)

// serverReport shows the value in force for each of the settings, because the operator's own win.
func (cfg configuration) serverReport(server string, j takeover.JVM, settings map[string]string) ServerReport {
	for _, s := range cfg.Config.Settings {
		if s.Given && hasKey(settings, s.Name) && !s.Sensitive {
			settings[s.Name] = s.Value
		}
	}
	r := ServerReport{Server: server, PID: j.PID, Dir: j.Dir, Settings: hideSecrets(settings), LeftOut: map[string]string{}}
	for name := range j.System {
		switch {
		case name == "jute.maxbuffer":
			r.LeftOut["-D"+name] = "the node accepts ZooKeeper requests of up to 1 MiB"
		case !reportedProperty.MatchString(name):
			r.LeftOut["-D"+name] = "other system properties apply only where the JAAS file refers to them"
		}
	}
	for _, option := range j.Tuning {
		r.LeftOut[option] = "there is no JVM to tune; barnabas.memory.limit.bytes limits the node's memory"
	}
	return r
}

const hiddenValue = "(hidden)"

// hideSecrets also hides the values of unknown keys, which may be a plugin's credentials.
func hideSecrets(settings map[string]string) map[string]string {
	shown := map[string]string{}
	for key := range settings {
		shown[key] = hiddenValue
	}
	for _, k := range config.Keys() {
		if hasKey(settings, k.Name) && k.Type != "PASSWORD" {
			shown[k.Name] = settings[k.Name]
		}
	}
	return shown
}
