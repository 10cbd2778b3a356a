package config

import (
	"slices"
	"strings"
)

const kafkaSecurity = "org.apache.kafka.common.security."

// guarded are the keys that affect security or retention and cannot be honoured. Any value but a
// harmless one stops the start.
var guarded = []struct {
	key      string
	harmless []string
	remedy   string
}{
	{
		"principal.builder.class",
		[]string{
			kafkaSecurity + "auth.DefaultPrincipalBuilder",
			kafkaSecurity + "authenticator.DefaultKafkaPrincipalBuilder",
		},
		"map user names with ssl.principal.mapping.rules or sasl.kerberos.principal.to.local.rules",
	},
	{"create.topic.policy.class.name", nil, "restrict topic creation with ACLs and max.partitions"},
	{"alter.config.policy.class.name", nil, "restrict the AlterConfigs operation with ACLs"},
	{"ssl.engine.factory.class", []string{kafkaSecurity + "ssl.DefaultSslEngineFactory"}, useStores},
	{"security.providers", nil, useStores},
	{"ssl.provider", []string{"SunJSSE"}, useStores},
	{"ssl.keymanager.algorithm", []string{"SunX509", "NewSunX509", "IbmX509", "PKIX"}, useStores},
	{"ssl.trustmanager.algorithm", []string{"PKIX", "SunPKIX", "SunX509", "IbmX509", "X509"}, useStores},
	{"confluent.tier.enable", []string{"false"}, "set object.storage.url, and remote.storage.enable on each tiered topic"},
	{"log.retention.hours.per.topic", nil, "set retention.ms on each topic"},
	{"log.retention.bytes.per.topic", nil, "set retention.bytes on each topic"},
}

const useStores = "provide the certificates in ssl.keystore.location and ssl.truststore.location"

// ignore reports a key that has no effect, or refuses it if it is guarded.
func (p *parser) ignore(key, value string) {
	listener, bare := splitListenerKey(key)
	for _, g := range guarded {
		if g.key != bare || p.isController(listener) {
			continue
		}
		if slices.ContainsFunc(g.harmless, func(h string) bool { return strings.EqualFold(h, value) }) {
			p.note(key, "this value is the built-in behaviour")
		} else {
			p.refuse(key, "%q is not supported: %s, then remove this key", value, g.remedy)
		}
		return
	}
	p.note(key, whyIgnored(key))
}

func (p *parser) isController(listener string) bool {
	return slices.ContainsFunc(p.lists["controller.listener.names"], func(name string) bool { return strings.EqualFold(name, listener) })
}

// unusedListenerKeys reports the keys of listeners that do not exist, and TLS and SASL keys that no
// port uses.
func (p *parser) unusedListenerKeys(c *Config) {
	anyTLS := c.AdminTLS != nil || c.ZooKeeperTLS != nil || slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.TLS != nil })
	anyOAuth := slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.SASL != nil && l.SASL.Tokens != nil })
	for key := range p.given {
		s, perListener := listenerKeySpec(key)
		i := slices.IndexFunc(c.Listeners, func(l Listener) bool { return strings.HasPrefix(key, listenerKeyPrefix(l.Name)) })
		switch {
		case strings.HasPrefix(key, "ssl.") && !anyTLS:
			p.unused("without a listener whose protocol is SSL or SASL_SSL", key)
		case strings.HasPrefix(key, "sasl.oauthbearer.") && !anyOAuth:
			p.unused("without a listener that uses OAUTHBEARER", key)
		case !perListener:
		case i < 0:
			p.unused("because no client listener has this name", key)
		case strings.HasPrefix(s.name, "ssl.") && c.Listeners[i].TLS == nil,
			(s.perMechanism || strings.HasPrefix(s.name, "sasl.")) && c.Listeners[i].SASL == nil:
			p.unused("because the listener's protocol is "+c.Listeners[i].Protocol, key)
		}
	}
}
