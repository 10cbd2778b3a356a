package config

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// parser collects faults and notes while the values are read.
//
// accept fills given with the text of the keys that are set. readAll then fills numbers, ints and lists with
// the defaults, overwritten by the given values; a text key has no entry there. Only has therefore shows
// whether a key was set. The remaining methods copy these maps into Config. A fault stops the node, and a
// note is a warning.
type parser struct {
	Options
	references map[string]string // the unresolved text of the values that came from a config provider
	hasStore   bool              // object.storage.url is set
	given      map[string]string // as given, keys lower-cased and trimmed
	faults     Faults
	notes      []Note
	numbers    map[string]float64 // kNumber
	ints       map[string]int64   // kInt, kBool (0 or 1), and durations in nanoseconds (Unlimited stays -1)
	lists      map[string][]string
}

// Options is what ParseWith needs besides the values.
type Options struct {
	// Hostname is advertised when a listener names no host.
	Hostname string
	// JAAS maps each section of the JAAS file to its login modules. Keys ending in sasl.jaas.config
	// override it.
	JAAS map[string][]string
	// Resolve replaces the ${...} references to config providers in a value. If it is nil,
	// references are refused.
	Resolve func(value string) (string, error)
	// CleanerMemory returns the default of log.cleaner.dedupe.buffer.size for
	// barnabas.memory.limit.bytes. It may be nil.
	CleanerMemory func(limit int64) int64
}

// Parse is ParseWith for a new data directory, without a JAAS file or config providers.
func Parse(values map[string]string, hostname string) (Config, error) {
	return ParseWith(values, Options{Hostname: hostname})
}

// ParseWith validates the values and builds the configuration. values maps keys, in any case, to
// their text; an absent key takes its default. An empty value counts as absent only for text and
// list keys that have no default. The error is a Faults with every problem.
func ParseWith(values map[string]string, o Options) (Config, error) {
	p := &parser{
		Options:    o,
		given:      map[string]string{},
		references: map[string]string{},
		ints:       map[string]int64{},
		numbers:    map[string]float64{},
		lists:      map[string][]string{},
	}
	for key, value := range values {
		if strings.EqualFold(strings.TrimSpace(key), storeURLKey) && strings.TrimSpace(value) != "" {
			p.hasStore = true
		}
	}
	for key, value := range values {
		p.accept(strings.ToLower(strings.TrimSpace(key)), value)
	}
	p.readAll()
	c := Config{input: &input{maps.Clone(values), o}}
	p.identity(&c)
	p.kafkaListeners(&c, o.Hostname)
	p.otherListeners(&c)
	p.authorizer(&c)
	p.initialUser(&c)
	p.zooKeeperAccess(&c)
	p.delegation(&c)
	p.reconcile()
	p.scalars(&c)
	p.objectStorage(&c)
	p.unusedListenerKeys(&c)
	if len(p.faults) > 0 {
		sort.Strings(p.faults)
		return Config{}, slices.Compact(p.faults)
	}
	sort.Slice(p.notes, func(i, j int) bool { return p.notes[i].Key < p.notes[j].Key })
	c.Notes = p.notes
	c.Settings = p.settings()
	return c, nil
}

// fault records an invalid value. If an earlier version ignored the key, the value is dropped with
// a warning, so that an upgrade does not stop a node.
func (p *parser) fault(key, format string, args ...any) {
	if slices.Contains(formerlyIgnored, key) && !p.hasStore {
		p.note(key, "has no effect without "+storeURLKey)
		delete(p.given, key)
		return
	}
	if known[key].lenient {
		p.note(key, "ignored: "+fmt.Sprintf(format, args...))
		delete(p.given, key)
		return
	}
	p.refuse(key, format, args...)
}

// refuse records an error that stops the node, whatever the key.
func (p *parser) refuse(key, format string, args ...any) {
	p.faults = append(p.faults, key+": "+fmt.Sprintf(format, args...))
}

// note records the first warning about a key.
func (p *parser) note(key, why string) {
	if !slices.ContainsFunc(p.notes, func(n Note) bool { return n.Key == key }) {
		p.notes = append(p.notes, Note{Key: key, Why: why})
	}
}

func (p *parser) has(key string) bool { _, ok := p.given[key]; return ok }

var (
	clusterIDForm   = lazyregexp.New(`^[A-Za-z0-9_-]{22}$`)
	directoryIDForm = lazyregexp.New(`^[A-Za-z0-9_-]{1,64}$`)
	listenerName    = lazyregexp.New(`^[A-Z0-9_.-]+$`)
)

func splitHostPort(v string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(v)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port", v)
	}
	port, err = strconv.Atoi(text)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q has no port within 0 to 65535", v)
	}
	return host, port, nil
}

const rebalanceProtocolsKey = "group.coordinator.rebalance.protocols"

// checkRebalanceProtocols discards an invalid list with a warning. It is no error, because releases
// up to 0.3.0 started with any value. As in Kafka, share is accepted and has no effect.
func (p *parser) checkRebalanceProtocols() {
	listed := splitList(strings.ToLower(p.given[rebalanceProtocolsKey]))
	unknown := func(name string) bool {
		return !slices.Contains([]string{"classic", "consumer", "share", "streams"}, name)
	}
	if p.has(rebalanceProtocolsKey) && (!slices.Contains(listed, "classic") || slices.ContainsFunc(listed, unknown)) {
		p.note(rebalanceProtocolsKey, "it must list classic, and may add consumer and streams; all protocols are enabled")
		delete(p.given, rebalanceProtocolsKey)
	}
}

// migration reads group.consumer.migration.policy, case-insensitively as Kafka does.
func (p *parser) migration() string {
	const key, both = "group.consumer.migration.policy", "bidirectional"
	v, ok := p.given[key]
	if !ok {
		return both
	}
	switch v = strings.ToLower(strings.TrimSpace(v)); v {
	case both, "upgrade", "downgrade", "disabled":
		return v
	}
	p.fault(key, "%q is not one of bidirectional, upgrade, downgrade, disabled", v)
	return both
}

// readNearby reports whether replica.selector.class enables fetching from followers. The class's
// package name is optional.
func (p *parser) readNearby() bool {
	const key, nearby = "replica.selector.class", "RackAwareReplicaSelector"
	name := strings.TrimPrefix(strings.TrimSpace(p.given[key]), "org.apache.kafka.common.replica.")
	if name != "" && name != nearby && name != "LeaderSelector" {
		p.note(key, "custom classes are not supported, so consumers fetch from the leader; "+nearby+" is built in")
	}
	return name == nearby
}

// perIP reads max.connections.per.ip.overrides.
func (p *parser) perIP() map[string]int {
	key := setting.MaxConnectionsPerIPOverrides.Name
	var out map[string]int
	for _, item := range p.lists[key] {
		host, most, err := setting.ParseConnectionOverride(item)
		if err != nil {
			p.fault(key, "%v", err)
			continue
		}
		if out == nil {
			out = map[string]int{}
		}
		out[host] = most
	}
	return out
}

func (p *parser) policy() string {
	key := setting.CleanupPolicy.Broker
	if len(p.lists[key]) == 0 {
		p.refuse(key, "is empty: to keep all records, set it to delete with log.retention.ms=-1")
	}
	for i, w := range p.lists[key] {
		if p.lists[key][i] = strings.ToLower(w); !strings.EqualFold(w, "delete") && !strings.EqualFold(w, "compact") {
			p.fault(key, "%q is neither delete nor compact", w)
		}
	}
	return strings.Join(p.lists[key], ",")
}

// firstDuration returns the first of a setting's keys that is set, or the default of the last. As
// in Kafka, finer units come first.
func (p *parser) firstDuration(def *setting.Definition) time.Duration {
	keys := []string{def.Broker}
	for _, synonym := range def.File.Coarser {
		keys = append(keys, synonym.Name)
	}
	for _, k := range keys {
		if d, ok := p.ints[k]; ok && p.has(k) {
			return time.Duration(d)
		}
	}
	return time.Duration(p.ints[keys[len(keys)-1]])
}
