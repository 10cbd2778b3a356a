package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Setting is the effective value of one key, as DescribeConfigs reports it.
type Setting struct {
	Name      string
	Value     string // in Kafka's form: a duration is a plain number in the key's unit. Empty if there is none, or if Sensitive
	Default   string // empty if there is none, or if it depends on the cluster
	Given     bool   // set by the file, the environment or a flag, or Implied
	Implied   bool   // supplied by a migration or inherited from a migrated cluster, so the operator has not chosen it
	Type      string // BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST or PASSWORD
	Sensitive bool
	Help      string
}

// MarkImplied sets Setting.Implied for the keys that implied selects. The caller must own c.Settings.
func (c Config) MarkImplied(implied func(key string) bool) {
	for i, s := range c.Settings {
		c.Settings[i].Implied = s.Given && implied(s.Name)
	}
}

// isChosen reports whether the operator has set a key.
func (c Config) isChosen(key string) bool {
	return slices.ContainsFunc(c.Settings, func(s Setting) bool { return s.Name == key && s.Given && !s.Implied })
}

// units are the units of plain numbers in duration keys.
var units = map[kind]time.Duration{kMillis: time.Millisecond, kMinutes: time.Minute, kHours: time.Hour}

// sensitive reports whether values of the key may contain a secret.
func sensitive(key string) bool {
	if key == storeURLKey { // a URL with credentials is refused
		return false
	}
	suffixes := []string{
		"password", ".key", ".secret", ".token", "jaas.config",
		"superdigest", ".certificate.chain", ".certificates", ".registry", ".url",
	}
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(key, suffix) })
}

// typeName is the name of the key's type in Kafka's ConfigDef.
func (s spec) typeName() string {
	switch {
	case sensitive(s.name):
		return "PASSWORD"
	case s.name == "offsets.topic.replication.factor":
		return "SHORT"
	case s.kind == kBool:
		return "BOOLEAN"
	case s.kind == kList:
		return "LIST"
	case s.kind == kNumber:
		return "DOUBLE"
	case s.kind != kInt && units[s.kind] == 0:
		return "STRING"
	case s.max > maxInt32:
		return "LONG"
	}
	return "INT"
}

// fixedDefault is the default, unless it is a formula such as min(3, brokers).
func (s spec) fixedDefault() string {
	if strings.Contains(s.def, "(") {
		return ""
	}
	return s.def
}

// settings lists every key that has an effect, and the per-listener keys that were given.
func (p *parser) settings() []Setting {
	all := make(map[string]spec, len(specs))
	for _, s := range specs {
		if s.ignoredWhy == "" {
			all[s.name] = s
		}
	}
	for key := range p.given {
		if s, ok := listenerKeySpec(key); ok {
			s.name = key
			all[key] = s
		}
	}
	out := make([]Setting, 0, len(all))
	for _, key := range slices.Sorted(maps.Keys(all)) {
		s := all[key]
		out = append(out, Setting{
			Name:      key,
			Value:     p.effective(s),
			Default:   s.fixedDefault(),
			Given:     p.has(key),
			Type:      s.typeName(),
			Sensitive: p.hidden(s),
			Help:      s.help,
		})
	}
	return out
}

// hidden also covers free text from a config provider, which usually holds secrets.
func (p *parser) hidden(s spec) bool {
	_, dynamic := setting.Dynamic(s.name) // none is secret, and they take effect through Setting.Value
	return sensitive(s.name) || p.references[s.name] != "" && s.kind == kText && s.oneOf == nil && !dynamic
}

// effective returns the text of Setting.Value. p.ints holds a duration in nanoseconds, and maxInt64 for one
// that is too long for that. Such a value is therefore taken from the text of the key or of its default.
func (p *parser) effective(s spec) string {
	n, numeric := p.ints[s.name]
	switch {
	case p.hidden(s):
		return ""
	case !p.has(s.name) && (!numeric || n == maxInt64):
		return s.fixedDefault()
	case s.kind == kBool:
		return strconv.FormatBool(n == 1)
	case s.kind == kNumber:
		return strconv.FormatFloat(p.numbers[s.name], 'g', -1, 64)
	case s.kind == kList:
		return strings.Join(p.lists[s.name], ",")
	case s.kind == kInt || n == Unlimited:
		return strconv.FormatInt(n, 10)
	case units[s.kind] != 0 && n != maxInt64:
		return strconv.FormatInt(n/int64(units[s.kind]), 10)
	}
	return p.given[s.name]
}
