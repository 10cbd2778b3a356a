// Package setting defines the settings that can change at run time: those of topics (topic.go),
// groups (group.go) and brokers (broker.go). Keys that exist only in the configuration file are in
// internal/cluster/config.
//
// A Definition is the only place that spells out a setting's keys, default and valid values. The
// configuration APIs, the parser of the configuration file, migration and the reference pages
// iterate over the tables. Code that acts on a setting refers to its variable, which tools/lint
// enforces.
//
// A topic's value is the first of these that is set: its own, the dynamic value of the broker key
// for one broker, that for all brokers, the broker key in the configuration file, and the default.
// Sources implements this order. A value is in force if it is the first, and stored if it is in the cluster's
// metadata. Keys with "legacy" in their names concern ZooKeeper-based consumers.
package setting

import (
	"slices"
	"strconv"
	"strings"
)

// Type is the type of a value, numbered as in DescribeConfigs responses.
type Type int8

// The types that settings have.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
)

// NoEffect starts the Help of a setting that is validated, stored and described only so that
// definitions from Kafka can be used unchanged. That is reserved for settings that tune Kafka's
// implementation, or that only modify a feature which cannot be enabled.
const NoEffect = "No effect. "

// Definition describes one setting. It is immutable. Name, Type, Valid and Help are required.
type Definition struct {
	Name string
	// Broker is the broker key that supplies the default of a topic or group setting, if any. It is
	// a key of the configuration file, and for a topic setting also a dynamic broker key.
	// The metadata state machine resolves values through it, so it must not change once released.
	Broker  string
	Type    Type
	Default string // empty if there is none, or if it depends on the cluster
	Valid   Rule
	Help    string
	Kafka   string // how a topic or group setting differs from Kafka's, for the reference
	File    File

	// Since is the first ZooKeeper-based release of Kafka that has the topic setting, or empty if
	// none has. A rollback to a release without the setting leaves it out.
	Since string
	// Fallback is an older setting whose dynamic value applies unless this one has a dynamic value.
	Fallback *Definition
	// StoredMax, unless 0, is the largest stored value that is used as Valid.Max instead of ignored.
	StoredMax int64
	// NegativeIsUnlimited stores every negative value as -1.
	NegativeIsUnlimited bool

	// ClusterWide forbids a dynamic value for a single broker.
	ClusterWide bool
	// HiddenUnlessSet omits a broker setting's default from DescribeConfigs, as Kafka does for
	// throttle rates. Cruise Control waits for a rate that it has removed to disappear.
	HiddenUnlessSet bool
}

// File lists how a setting's key in the configuration file departs from its Definition. The zero
// value suits a new setting; most departures keep existing files valid.
type File struct {
	Absent    bool   // the setting is only dynamic
	NoDefault bool   // the key has no value unless it is given
	Formula   string // describes a default that depends on the cluster; contains parentheses
	Type      Type   // replaces Definition.Type
	Valid     *Rule  // replaces Definition.Valid
	Clamp     bool   // Kafka accepts values out of range: the nearest is used, with a warning
	Lenient   bool   // version 0.4.0 ignored the key, so an invalid value is only a warning
	Help      string // replaces Definition.Help
	Kafka     string // how the key differs from Kafka's, apart from its default and range
	// Coarser lists synonyms in minutes or hours, in order of precedence. The code that uses the
	// setting chooses among them, with firstDuration in internal/cluster/config.
	Coarser []Synonym
}

// Synonym is a further key for a duration. Its name ends in its unit, .minutes or .hours.
type Synonym struct{ Name, Help string }

// HasEffect reports whether barnabas acts on the setting.
func (d *Definition) HasEffect() bool { return !strings.HasPrefix(d.Help, NoEffect) }

// DefaultInt returns the default of an integer setting, or 0 if it has none.
func (d *Definition) DefaultInt() int64 {
	n, _ := strconv.ParseInt(d.Default, 10, 64) // a test validates the defaults
	return n
}

// Canonical returns a value as Kafka describes it after parsing. The configuration APIs validate
// and store this form.
func (d *Definition) Canonical(value string) string {
	value = strings.TrimSpace(value)
	switch d.Type {
	case Boolean:
		return strings.ToLower(value)
	case List:
		seen := map[string]bool{}
		repeated := func(item string) bool {
			was := seen[item]
			seen[item] = true
			return was
		}
		return strings.Join(slices.DeleteFunc(ListItems(value), repeated), ",")
	case Int, Long:
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			if d.NegativeIsUnlimited {
				n = max(n, -1)
			}
			return strconv.FormatInt(n, 10)
		}
	}
	return value
}

// ListItems splits a comma-separated list and trims its items.
func ListItems(value string) []string {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	items := strings.Split(value, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}
