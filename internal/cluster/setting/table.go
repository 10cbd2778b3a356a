package setting

import (
	"slices"
	"strings"
)

// Table holds the settings of one kind of resource, sorted by name. Callers must not modify it.
type Table []*Definition

// Find returns the setting with the given name.
func (t Table) Find(name string) (*Definition, bool) {
	if i, ok := t.search(name); ok {
		return t[i], true
	}
	return nil, false
}

func (t Table) search(name string) (int, bool) {
	return slices.BinarySearchFunc(t, name, func(d *Definition, name string) int { return strings.Compare(d.Name, name) })
}

// With returns a copy of t with further settings.
func (t Table) With(more ...Definition) Table {
	t = slices.Clone(t)
	for _, d := range more {
		t.insert(&d)
	}
	return t
}

func (t *Table) insert(d *Definition) {
	i, _ := t.search(d.Name)
	*t = slices.Insert(*t, i, d)
}

// The definitions fill these while the package is initialized. They do not change afterwards.
var (
	topics, groups, brokers Table

	brokerKeys = map[string]string{}      // Definition.Broker by name
	dynamic    = map[string]*Definition{} // by broker key
	inFile     = map[string]*Definition{} // by broker key
)

// topic, group and broker register a definition in the tables, and return it for the setting's variable.
func topic(d Definition) *Definition {
	topics.insert(&d)
	if d.Broker != "" {
		brokerKeys[d.Name] = d.Broker
		dynamic[d.Broker] = &d
		addToFile(d.Broker, &d)
	}
	return &d
}

func group(d Definition) *Definition {
	groups.insert(&d)
	if d.Broker != "" {
		brokerKeys[d.Name] = d.Broker
		addToFile(d.Broker, &d)
	}
	return &d
}

func broker(d Definition) *Definition {
	brokers.insert(&d)
	dynamic[d.Name] = &d
	addToFile(d.Name, &d)
	return &d
}

func addToFile(key string, d *Definition) {
	if d.HasEffect() && !d.File.Absent {
		inFile[key] = d
	}
}

// Topics returns the topic settings.
func Topics() Table { return topics }

// Groups returns the group settings, except those that package kafka adds.
func Groups() Table { return groups }

// Brokers returns the dynamic broker settings that are not topic defaults.
func Brokers() Table { return brokers }

// BrokerKey returns the broker key that supplies a topic or group key's default, or "".
func BrokerKey(name string) string { return brokerKeys[name] }

// Dynamic looks up a dynamic broker key. For a topic default it returns the topic setting.
func Dynamic(key string) (*Definition, bool) {
	d, ok := dynamic[key]
	return d, ok
}

// InFile returns the settings that the configuration file can set, by their key there. Callers
// must not modify the map.
func InFile() map[string]*Definition { return inFile }
