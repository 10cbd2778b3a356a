package kafkameta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides what Kafka gets for each dynamic setting and quota, and reports the decisions. The rules for
// single values are in rollback_values.go. Whatever else depends on a value in Kafka reads it through decide.
//
// p.view is barnabas's metadata, and p.Source the cluster as Kafka had it. p.Overrides are the operator's replacements,
// in which the name anyRefused stands for every entity whose value would block the rollback.

// entity is the owner of dynamic settings or quotas, such as a topic, a broker or a user, as the metadata names it.
type entity struct{ typ, name string }

var allBrokers = entity{"brokers", state.AllBrokers}

func topicEntity(name string) entity { return entity{"topics", name} }

func brokerEntity(b id.BrokerID) entity { return entity{"brokers", brokerName(b)} }

// keyOf returns the key under which a topic or a broker stores a setting.
func (e entity) keyOf(d *setting.Definition) string {
	if e.typ == "topics" {
		return d.Name
	}
	return cmp.Or(d.Broker, d.Name)
}

// definition returns the setting that a topic or a broker stores under a key.
func (e entity) definition(key string) (*setting.Definition, bool) {
	switch e.typ {
	case "topics":
		return setting.Topics().Find(key)
	case "brokers":
		return setting.Dynamic(key)
	}
	return nil, false
}

// outcome is what becomes of a value.
type outcome int

const (
	omitted  outcome = iota // there is none, or Kafka behaves the same without it
	written                 // Kafka gets it, or an equivalent one
	copied                  // each topic gets it, because Kafka ignores it as a cluster-wide default
	leftOut                 // Kafka works without it, and the operator is warned
	blocking                // Kafka would fail with it, and the operator must choose another
)

// verdict is the decision on one dynamic setting: Kafka gets the value, it is left out with a warning, or it blocks
// the rollback.
type verdict struct {
	outcome outcome
	value   string // what Kafka gets; if blocking, the nearest value that works
	reason  string // why it is left out or refused; empty if the release lacks the setting or the value
	remedy  string // for a refused value, an alternative to an override
}

func write(value string) verdict     { return verdict{outcome: written, value: value} }
func leaveOut(reason string) verdict { return verdict{outcome: leftOut, reason: reason} }
func refuse(reason, nearest string) verdict {
	return verdict{outcome: blocking, reason: reason, value: nearest}
}

// storedValues returns a copy of an entity's values in barnabas, or those that an internal topic has in Kafka.
func (p *planner) storedValues(e entity) map[string]string {
	if e.typ == "topics" && Internal(e.name) {
		return p.internalConfig(e.name)
	}
	values := map[string]string{}
	if c, ok := p.view.Config(e.typ, e.name); ok {
		for _, kv := range c.Entries {
			values[kv.Name] = kv.Value
		}
	}
	return values
}

// wantedValues returns an entity's values after the overrides that name it.
func (p *planner) wantedValues(e entity) map[string]string {
	values := p.storedValues(e)
	p.Overrides.applyTo(e, values)
	return values
}

// decide returns the verdict on an entity's value for a key, and reports it.
func (p *planner) decide(e entity, key string) verdict {
	path := settingPath(e, key)
	if v, decided := p.verdicts[path]; decided {
		return v
	}
	value, isSet := p.wantedValues(e)[key]
	if !isSet {
		return verdict{}
	}
	v := p.review(e, key, value)
	_, overridden := p.Overrides[path]
	if o, named := p.Overrides[settingPath(entity{e.typ, anyRefused}, key)]; named && v.outcome == blocking && !overridden {
		overridden = true
		v = verdict{}
		if !o.Omit {
			v = p.review(e, key, o.Value)
		}
	}
	p.report(e, key, v, overridden)
	p.verdicts[path] = v
	return v
}

// review applies the rules to a value that makes a difference.
func (p *planner) review(e entity, key, value string) verdict {
	if old, had := p.Source.Config(e.typ, e.name)[key]; had && old == value {
		return p.checkUnchanged(e, key, value)
	}
	if p.implied(key, value) {
		return verdict{}
	}
	v := p.checkValue(e, key, value)
	d, defined := e.definition(key)
	if !defined {
		return v
	}
	// A value that Kafka takes as it is stays, because Kafka's default may be another.
	isTaken := v.outcome == written || v.outcome == copied
	if isTaken && v.value == d.Canonical(value) {
		return v
	}
	// A refused value does not make way for an equal dynamic default, which has the same fault.
	fallback := p.defaultInBarnabas(e, d)
	fallbackIsDynamic := fallback.Source == setting.FromCluster
	repeatsDefault := d.Canonical(fallback.Text) == d.Canonical(value)
	if repeatsDefault && (v.outcome == leftOut || !fallbackIsDynamic) {
		return verdict{}
	}
	return v
}

// implied reports whether a setting only describes how the release behaves.
func (p *planner) implied(key, value string) bool {
	if key == setting.LegacySides.Name || key == setting.ClusterLegacySides.Name {
		return value == setting.SidesSeparate
	}
	return key == formatKey && value == impliedFormat(p.Release, p.Properties)
}

// withKeptDefaults returns the static settings of a node that was adopted from the release with these properties.
func withKeptDefaults(r Release, properties map[string]string) map[string]string {
	values := map[string]string{}
	for _, kept := range KeptDefaults(r, properties) {
		values[kept.Key] = kept.Value
	}
	// Version 0.11.0 kept no later format, so tools may have written barnabas's own default into topics.
	if impliedFormat(r, properties) == "" {
		delete(values, formatKey)
	}
	maps.Copy(values, properties)
	return values
}

// defaultInBarnabas returns the value that barnabas displays for an entity without one of its own.
func (p *planner) defaultInBarnabas(e entity, d *setting.Definition) setting.Value {
	sources := p.view.BrokerSources(id.NoBroker, p.nodeSettings)
	if e == allBrokers {
		sources.Cluster = nil
	}
	return sources.Values(d)[0]
}

// report adds the blocker or warning that a verdict calls for. overridden means that a flag has supplied the value.
func (p *planner) report(e entity, key string, v verdict, overridden bool) {
	subject := settingName(e.typ, e.name, key)
	switch {
	case v.outcome == blocking:
		if !overridden { // one flag then covers all entities
			e.name = anyRefused
		}
		remedy := overrideRemedy(e, key, v.value)
		if v.remedy != "" {
			remedy = v.remedy + ", or " + remedy
		}
		p.block(fmt.Sprintf("Kafka %s would not work with these settings, because %s", p.Release, v.reason), remedy, subject)
	case v.outcome != leftOut:
	case overridden:
		p.block(fmt.Sprintf("Kafka %s cannot get these values of %s, because %s", p.Release, SetConfigFlag, cmp.Or(v.reason, "it does not know them")),
			"correct the flag, or leave it out", subject)
	case v.reason == "":
		p.cannotHold("settings", subject)
	default:
		p.warn("these settings are left out, because "+v.reason, "", subject)
	}
}

// supported returns the values that Kafka finds in an entity's znode.
func (p *planner) supported(e entity) map[string]string {
	values := map[string]string{}
	for key := range p.wantedValues(e) {
		if v := p.decide(e, key); v.outcome == written {
			values[key] = v.value
		}
	}
	return values
}

// inKafka returns the value of a setting that Kafka applies to a topic or a broker, or "" for Kafka's default.
// For a topic it disregards the values of single brokers.
func (p *planner) inKafka(e entity, d *setting.Definition) string {
	if v := p.decide(e, e.keyOf(d)); v.outcome == written || v.outcome == copied {
		return v.value
	}
	return p.defaultInKafka(e, d)
}

// defaultInKafka is inKafka for an entity without a value of its own.
func (p *planner) defaultInKafka(e entity, d *setting.Definition) string {
	key := allBrokers.keyOf(d)
	if e == allBrokers {
		return p.Properties[key]
	}
	getsCopies := e.typ == "topics" && !Internal(e.name)
	switch v := p.decide(allBrokers, key); {
	case v.outcome == copied && getsCopies:
		return v.value
	case v.outcome == written && key != formatKey: // Kafka has had that one, and has ignored it
		return v.value
	}
	return p.Properties[key]
}

// appliesToAny reports whether an entity's value for a topic setting applies to a topic that matches.
func (p *planner) appliesToAny(e entity, d *setting.Definition, matches func(Topic) bool) bool {
	if e.typ == "topics" {
		t, _ := findTopic(p.Topics, e.name)
		return matches(t)
	}
	return slices.ContainsFunc(p.Topics, func(t Topic) bool {
		return !Internal(t.Name) && p.decide(topicEntity(t.Name), d.Name).outcome != written && matches(t)
	})
}
