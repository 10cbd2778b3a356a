package drift

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Values maps the keys of rules to canonical values. A key is absent if it has no effect on the node
// or its value is unknown, and is then not compared. Nodes of different versions exchange these
// values, so their spelling must not change.
type Values map[string]string

// Parts of canonical values.
const (
	setSeparator     = ";" // not a comma, which distinguished names contain
	isSet            = "set"
	anyValue         = "*"
	open, closed     = "open", "closed"
	withCertificates = " with client certificates"
	onLoopback       = " on loopback"
)

// description is what is known of a node's configuration.
type description struct {
	text           map[string]string // values as DescribeConfigs shows them, without the hidden ones
	hidden         map[string]bool   // keys that are set to a value that DescribeConfigs hides
	listeners      []config.Listener
	controllerOnly bool
}

// describeConfig describes this node. resolved has the values that can come from several keys, and
// clientCAs identifies the CAs whose client certificates the node accepts.
func describeConfig(c config.Config, resolved map[string]string, clientCAs []string) *description {
	d := &description{text: map[string]string{}, hidden: map[string]bool{}, listeners: c.Listeners, controllerOnly: c.ControllerOnly}
	for _, s := range c.Settings {
		d.add(s.Name, s.Value, s.Sensitive && s.Given)
	}
	maps.Copy(d.text, resolved)
	var users []string
	for _, l := range c.Listeners {
		if l.SASL != nil && slices.Contains(l.SASL.Mechanisms, "PLAIN") {
			users = slices.AppendSeq(users, maps.Keys(l.SASL.Passwords))
		}
	}
	d.text[keyPlainUsers] = setOf(users)
	d.text[keyTrustStore] = setOf(clientCAs)
	return d
}

func (d *description) add(key, value string, hidden bool) {
	d.hidden[key] = hidden
	if !hidden {
		d.text[key] = value
	}
}

func (d *description) has(key string) bool { return d.text[key] != "" || d.hidden[key] }
func (d *description) isBroker() bool      { return !d.controllerOnly }
func (d *description) hasAuthorizer() bool { return d.has(keyAuthorizer) }
func (d *description) hasStore() bool      { return d.has(keyStore) }

func (d *description) servesZooKeeper() bool {
	return d.text[keyZooKeeperPort] != "-1" || d.has("zookeeper.listener")
}

func (d *description) hasSASL() bool { return len(d.mechanisms()) > 0 }

func (d *description) mechanisms() (all []string) {
	for _, l := range d.listeners {
		if l.SASL != nil {
			all = append(all, l.SASL.Mechanisms...)
		}
	}
	return all
}

func offers(mechanism string) func(*description) bool {
	return func(d *description) bool { return slices.Contains(d.mechanisms(), mechanism) }
}

func (d *description) asksForCertificates() bool {
	return slices.ContainsFunc(d.listeners, func(l config.Listener) bool { return l.TLS != nil && l.TLS.AsksForCertificates() })
}

// restrictsClients reports whether an open ZooKeeper port could give access that the Kafka port denies.
func (d *description) restrictsClients() bool {
	return d.hasAuthorizer() || d.hasSASL() || d.asksForCertificates()
}

// values returns the settings that apply to the node.
// rules (rules.go) lists the compared keys, each with the condition under which it has an effect.
func (d *description) values() Values {
	out := Values{}
	for _, r := range rules {
		if value, known := d.value(r.key); known && (r.applies == nil || r.applies(d)) {
			out[r.key] = value
		}
	}
	return out
}

func (d *description) value(key string) (value string, known bool) {
	switch key {
	case keyListeners:
		return summarizeListeners(d.listeners), true
	case keyMechanisms:
		return setOf(d.mechanisms()), true
	case keyIssuer, keyAudience:
		return d.acceptedClaims(key)
	case keyAuthorizer: // all supported classes are the same authorizer
		return choose(d.hasAuthorizer(), isSet, ""), true
	case keyTokenSecret:
		return choose(d.has(key) || d.has("delegation.token.master.key"), isSet, ""), true
	case keyZooKeeperPort:
		return choose(d.servesZooKeeper(), open, closed), true
	}
	value, known = d.text[key]
	return canonical(key, value), known
}

// canonical gives equivalent values the same spelling.
func canonical(key, value string) string {
	switch key {
	case keySuperUsers:
		return setOf(split(value, ";"))
	case setting.CleanupPolicy.Broker:
		return setOf(split(value, ","))
	case keySkipACL:
		return choose(strings.EqualFold(value, "yes") || strings.EqualFold(value, "true"), "yes", "no")
	case keyStore: // each node may have its own endpoint
		location, _, _ := strings.Cut(value, "?")
		return strings.TrimRight(location, "/")
	}
	return choose(value == "DEFAULT", "", value) // the name of the default rule for principals
}

// acceptedClaims returns the OAuth issuers or audiences of all listeners.
func (d *description) acceptedClaims(key string) (value string, known bool) {
	var all []string
	for _, l := range d.listeners {
		if l.SASL != nil && slices.Contains(l.SASL.Mechanisms, "OAUTHBEARER") {
			given := d.mostSpecific(listenerPrefix(l.Name)+"oauthbearer."+key, listenerPrefix(l.Name)+key, key)
			if d.hidden[given] {
				return "", false
			}
			all = append(all, split(cmp.Or(d.text[given], anyValue), ",")...)
		}
	}
	return setOf(all), true
}

// mostSpecific returns the first key that is set, or "".
func (d *description) mostSpecific(keys ...string) string {
	if i := slices.IndexFunc(keys, d.has); i >= 0 {
		return keys[i]
	}
	return ""
}

func listenerPrefix(name string) string { return "listener.name." + strings.ToLower(name) + "." }

// summarizeListeners reduces listeners to the set of ways in which clients can connect. A listener
// for local tools, beside a public one, is marked so that it does not justify a public one elsewhere.
func summarizeListeners(listeners []config.Listener) string {
	isPublic := func(l config.Listener) bool { return l.Host != "localhost" && !net.ParseIP(l.Host).IsLoopback() }
	var all []string
	for _, l := range listeners {
		summary := l.Protocol
		if l.TLS != nil && l.TLS.ClientAuth == "required" {
			summary += withCertificates
		}
		if !isPublic(l) && slices.ContainsFunc(listeners, isPublic) {
			summary += onLoopback
		}
		all = append(all, summary)
	}
	return setOf(all)
}

// overriddenBy returns a copy of v in which dynamic values replace those of the file.
func (v Values) overriddenBy(dynamic Values) Values {
	out := maps.Clone(v)
	for key, value := range dynamic {
		if _, applies := v[key]; applies {
			out[key] = value
		}
	}
	return out
}

// dynamicValues returns the compared settings that have a dynamic value.
func dynamicValues(sources setting.Sources) Values {
	out := Values{}
	for _, r := range rules {
		if def, isDynamic := setting.Dynamic(r.key); isDynamic {
			if value, ok := sources.Dynamic(def); ok {
				out[r.key] = canonical(r.key, value)
			}
		}
	}
	return out
}

func setOf(items []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(items))), setSeparator)
}

func split(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func choose(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}
