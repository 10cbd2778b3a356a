package setting

import (
	"cmp"
	"strconv"
)

// Source is the origin of a value, numbered as in DescribeConfigs responses.
type Source int8

// The sources of values.
const (
	FromTopic   Source = 1
	FromBroker  Source = 2
	FromCluster Source = 3
	FromFile    Source = 4
	FromDefault Source = 5
	FromGroup   Source = 8
)

// Value is one value of a setting, with the key and the text that it was given with.
type Value struct {
	Key, Text string
	Source    Source
}

// Row is the dynamic configuration of one resource.
type Row interface {
	Get(key string) (text string, ok bool)
}

// Sources holds the configuration that applies to one resource on one broker. Any field may be nil.
// DescribeConfigs and the code that acts on a setting both resolve it here, so they cannot disagree.
type Sources struct {
	Topic, Group, Broker, Cluster Row
	// File is the broker's configuration file by key. Its parser has validated the values.
	File map[string]string
}

// Values returns a setting's values in order of precedence. The first is in force, and the last is
// the default. Stored values that cannot be used are left out.
func (s Sources) Values(d *Definition) []Value {
	values := s.dynamicValues(d)
	if d.Fallback != nil {
		// Tools take any other source for an override of d itself, and would write it back.
		if inherited := s.dynamicValues(d.Fallback); len(inherited) > 0 {
			values = append(values, Value{inherited[0].Key, inherited[0].Text, FromDefault})
		}
	}
	key := d.brokerKey()
	if text, ok := s.File[key]; ok {
		values = append(values, Value{key, text, FromFile})
	}
	return append(values, Value{cmp.Or(key, d.Name), d.Default, FromDefault})
}

func (s Sources) dynamicValues(d *Definition) (values []Value) {
	add := func(row Row, key string, source Source) {
		if row == nil {
			return
		}
		if text, ok := row.Get(key); ok && d.Usable(text) {
			values = append(values, Value{key, text, source})
		}
	}
	add(s.Topic, d.Name, FromTopic)
	add(s.Group, d.Name, FromGroup)
	key := d.brokerKey()
	if owner, ok := dynamic[key]; ok {
		if !owner.ClusterWide {
			add(s.Broker, key, FromBroker)
		}
		add(s.Cluster, key, FromCluster)
	}
	return values
}

// brokerKey returns the setting's key in a broker's configuration, or "".
func (d *Definition) brokerKey() string {
	if dynamic[d.Name] == d {
		return d.Name
	}
	return d.Broker
}

// Dynamic returns the canonical value in force, unless it comes from the file or the default. It
// serves callers that have only the parsed value of the file.
func (s Sources) Dynamic(d *Definition) (string, bool) {
	values := s.dynamicValues(d)
	if len(values) == 0 {
		return "", false
	}
	return d.Canonical(values[0].Text), true
}

// Text returns the value in force, in canonical form.
func (s Sources) Text(d *Definition) string { return d.Canonical(s.Values(d)[0].Text) }

// Bool returns the value in force of a Boolean setting.
func (s Sources) Bool(d *Definition) bool { return s.Text(d) == "true" }

// Int returns the value in force of an integer setting, or 0 if it has none.
func (s Sources) Int(d *Definition) int64 {
	n, _ := strconv.ParseInt(s.Text(d), 10, 64)
	return n
}

// Float returns the value in force of a numeric setting, or 0 if it has none.
func (s Sources) Float(d *Definition) float64 {
	f, _ := strconv.ParseFloat(s.Text(d), 64)
	return f
}
