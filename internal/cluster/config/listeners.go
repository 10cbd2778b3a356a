package config

import (
	"maps"
	"net"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// In this file, bind holds the listeners to open and adv the advertised ones. byName, where it is a
// parameter, maps a listener's name to its security protocol. controllers holds the names of KRaft's
// controller listeners, which serve no clients and are left out of both lists.

// protocols are Kafka's security protocols.
var protocols = map[string]struct{ tls, sasl bool }{
	"PLAINTEXT":      {},
	"SSL":            {tls: true},
	"SASL_PLAINTEXT": {sasl: true},
	"SASL_SSL":       {tls: true, sasl: true},
}

// kafkaListeners reads listeners and advertised.listeners, or the older host.name, port and their
// advertised forms.
func (p *parser) kafkaListeners(c *Config, hostname string) {
	byName := p.protocolMap()
	controllers := map[string]bool{}
	for _, n := range p.lists["controller.listener.names"] {
		controllers[strings.ToUpper(n)] = true
	}
	bind := p.bound(byName, controllers)
	var adv []Listener
	switch {
	case p.has("advertised.listeners"):
		adv = p.parseListeners("advertised.listeners", p.lists["advertised.listeners"], byName, controllers)
		p.unused("with advertised.listeners", "advertised.host.name", "advertised.port")
	default:
		adv = p.oldAdvertised(bind)
	}
	c.Listeners, c.Advertised = bind, p.match(bind, adv, hostname)
	if !slices.ContainsFunc(bind, func(l Listener) bool { return l.SASL != nil }) {
		p.unused("without a listener whose protocol is SASL_PLAINTEXT or SASL_SSL",
			"sasl.enabled.mechanisms", "connections.max.reauth.ms", "connection.failed.authentication.delay.ms")
	}
	p.interBroker(c)
}

// bound reads the addresses to bind.
func (p *parser) bound(byName map[string]string, controllers map[string]bool) []Listener {
	if !p.has("listeners") && (p.has("host.name") || p.has("port")) {
		l := Listener{Name: "PLAINTEXT", Host: strings.Trim(p.given["host.name"], "[]"), Port: int(p.ints["port"])}
		p.lists["listeners"] = []string{l.String()}
	} else {
		p.unused("with listeners", "host.name", "port")
	}
	out := p.parseListeners("listeners", p.lists["listeners"], byName, controllers)
	if len(out) == 0 && len(p.faults) == 0 {
		p.fault("listeners", "names no listener for clients")
	}
	return out
}

// unused notes that those of the keys that are set have no effect. when completes the message.
func (p *parser) unused(when string, keys ...string) {
	for _, k := range keys {
		if p.has(k) {
			p.note(k, "has no effect "+when)
		}
	}
}

// protocolMap returns the security protocol of each listener name.
func (p *parser) protocolMap() map[string]string {
	m := map[string]string{}
	for name := range protocols {
		m[name] = name
	}
	for _, item := range p.lists["listener.security.protocol.map"] {
		name, proto, ok := strings.Cut(strings.ToUpper(item), ":")
		name, proto = strings.TrimSpace(name), strings.TrimSpace(proto)
		if _, known := protocols[proto]; !ok || !known {
			p.fault("listener.security.protocol.map", "%q is not NAME:PROTOCOL with one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL", item)
			continue
		}
		m[name] = proto
	}
	return m
}

// tls reads a listener's ssl.* keys; listener.name.<name>.ssl.* takes precedence.
func (p *parser) tls(listener string) *tlsfiles.Config {
	get := func(key string) string {
		if v, ok := p.given[listenerKeyPrefix(listener)+key]; ok {
			return v
		}
		return p.given[key]
	}
	list := func(key string) []string { return splitList(get(key)) }
	c := &tlsfiles.Config{
		ClientAuth: strings.ToLower(get("ssl.client.auth")),
		Protocols:  list("ssl.enabled.protocols"),
		Ciphers:    list("ssl.cipher.suites"),
	}
	p.stores(c, listener)
	var err error
	if c.Names, err = tlsfiles.ParseNameRules(get("ssl.principal.mapping.rules")); err != nil {
		p.fault("ssl.principal.mapping.rules", "%v", err)
	}
	if c.KeyStore.Location == "" && c.KeyStore.PEM == "" {
		p.fault("ssl.keystore.location", "is missing: listener %s uses TLS and needs a certificate", listener)
	}
	p.noteOffer(p.mostSpecificKey(listener, "", "ssl.enabled.protocols"), c.ProtocolOffer())
	p.noteOffer(p.mostSpecificKey(listener, "", "ssl.cipher.suites"), c.CipherOffer())
	return c
}

// noteOffer reports the protocol versions or cipher suites of a key that are skipped or insecure.
func (p *parser) noteOffer(key string, o tlsfiles.Offer) {
	var remarks []string
	if len(o.Unsupported) > 0 {
		remarks = append(remarks, "skipping unsupported entries: "+strings.Join(o.Unsupported, ", "))
	}
	if len(o.Insecure) > 0 {
		remarks = append(remarks, "enabling insecure entries, which you should remove unless clients need them: "+strings.Join(o.Insecure, ", "))
	}
	if remarks != nil {
		p.note(key, strings.Join(remarks, "; "))
	}
}

// authorizers are Kafka's built-in classes: up to 2.3, up to 3.9, and for KRaft. All select the
// same ACL authorizer.
var authorizers = []string{
	"kafka.security.auth.SimpleAclAuthorizer",
	"kafka.security.authorizer.AclAuthorizer",
	"org.apache.kafka.metadata.authorizer.StandardAuthorizer",
}

func (p *parser) authorizer(c *Config) {
	const key = "authorizer.class.name"
	if !p.has(key) {
		p.unused("without "+key, "super.users", "allow.everyone.if.no.acl.found")
		return
	}
	if !slices.Contains(authorizers, p.given[key]) {
		p.fault(key, "%s is not supported: express its rules as ACLs, and use one of %s", p.given[key], strings.Join(authorizers, ", "))
	}
	c.Authorizer = &Authorizer{Open: p.ints["allow.everyone.if.no.acl.found"] == 1}
	for user := range strings.SplitSeq(p.given["super.users"], ";") {
		user = strings.TrimSpace(user)
		if user == "" {
			continue
		}
		if typ, _, ok := strings.Cut(user, ":"); !ok || typ == "" {
			p.fault("super.users", "%q is not User:name; separate principals with semicolons", user)
		}
		c.Authorizer.SuperUsers = append(c.Authorizer.SuperUsers, user)
	}
}

func listenerKeyPrefix(name string) string { return listenerPrefix + strings.ToLower(name) + "." }

// ListenerKey returns the form of a key that applies to one listener.
func ListenerKey(listener, key string) string { return listenerKeyPrefix(listener) + key }

// parseListeners reads NAME://host:port items; those of controllers are left out.
func (p *parser) parseListeners(key string, items []string, byName map[string]string, controllers map[string]bool) []Listener {
	var out []Listener
	seen := map[string]bool{}
	for _, item := range items {
		name, addr, ok := strings.Cut(item, "://")
		name = strings.ToUpper(name)
		if !ok || !listenerName.MatchString(name) {
			p.fault(key, "%q is not NAME://host:port", item)
			continue
		}
		if controllers[name] {
			continue
		}
		// Kafka accepts IPv6 without brackets.
		if i := strings.LastIndex(addr, ":"); i > 0 && addr[0] != '[' && net.ParseIP(addr[:i]) != nil {
			addr = net.JoinHostPort(addr[:i], addr[i+1:])
		}
		host, port, err := splitHostPort(addr)
		if err != nil {
			p.fault(key, "%v", err)
			continue
		}
		proto, known := byName[name]
		switch {
		case seen[name]:
			p.fault(key, "%s is named twice", name)
		case !known:
			p.fault(key, "%s has no protocol: add %s:PLAINTEXT to listener.security.protocol.map", name, name)
		default:
			l := Listener{Name: name, Protocol: proto, Host: host, Port: port}
			if key == "listeners" && protocols[proto].tls {
				l.TLS = p.tls(name)
				if own := p.given[listenerKeyPrefix(name)+"ssl.client.auth"]; protocols[proto].sasl && own == "" {
					l.TLS.ClientAuth = "" // as in Kafka, SASL_SSL ignores the broker-wide ssl.client.auth
				}
			}
			if key == "listeners" && protocols[proto].sasl {
				l.SASL = p.sasl(name)
			}
			out = append(out, l)
		}
		seen[name] = true
	}
	return out
}

// oldAdvertised applies advertised.host.name and advertised.port to the first listener.
func (p *parser) oldAdvertised(bind []Listener) []Listener {
	adv := append([]Listener(nil), bind...)
	if len(adv) == 0 {
		return adv
	}
	if h := p.given["advertised.host.name"]; h != "" {
		adv[0].Host = h
	}
	if n, ok := p.ints["advertised.port"]; ok {
		adv[0].Port = int(n)
	}
	return adv
}

// match orders adv like bind and fills hosts that clients could not dial.
func (p *parser) match(bind, adv []Listener, hostname string) []Listener {
	byName := map[string]Listener{}
	for _, a := range adv {
		byName[a.Name] = a
	}
	var out []Listener
	for _, b := range bind {
		a, ok := byName[b.Name]
		delete(byName, b.Name)
		if !ok { // a listener need not be advertised
			continue
		}
		if isWildcard(a.Host) {
			if p.has("advertised.listeners") && a.Host != "" {
				p.fault("advertised.listeners", "%s needs a host that clients can reach", a)
				continue
			}
			a.Host = hostname
		}
		out = append(out, a)
	}
	for name := range byName {
		p.fault("advertised.listeners", "%s is not in listeners", name)
	}
	if len(out) == 0 && len(p.faults) == 0 {
		p.fault("advertised.listeners", "advertises none of the listeners")
	}
	return out
}

func isWildcard(host string) bool { return host == "" || host == "0.0.0.0" || host == "::" }

func (p *parser) interBroker(c *Config) {
	name := strings.ToUpper(p.given["inter.broker.listener.name"])
	if name == "" {
		if len(c.Advertised) > 0 {
			c.InterBrokerListener = c.Advertised[0].Name
		}
		return
	}
	c.InterBrokerListener = name
	for _, a := range c.Advertised {
		if a.Name == name {
			return
		}
	}
	p.fault("inter.broker.listener.name", "%s is not among the advertised listeners", name)
}

// otherListeners sets the cluster, ZooKeeper and admin addresses. They default to the host of the
// first Kafka listener, so that a node configured for loopback exposes no other port.
func (p *parser) otherListeners(c *Config) {
	host, public := "", ""
	if len(c.Listeners) > 0 {
		host = c.Listeners[0].Host
	}
	if len(c.Advertised) > 0 {
		public = c.Advertised[0].Host
	}
	at := func(listener, port string) string {
		if v := p.given[listener]; v != "" {
			p.unused("with "+listener, port)
			return v
		}
		if n := p.ints[port]; n >= 0 {
			return net.JoinHostPort(host, strconv.FormatInt(n, 10))
		}
		return ""
	}
	c.ClusterListen = at("cluster.listener", "cluster.port")
	c.ZooKeeperListen = at("zookeeper.listener", "zookeeper.port")
	c.AdminListen = at("admin.listener", "admin.port")
	c.JMXExporter = p.jmxExporter()
	c.Console = p.ints["barnabas.console"] == 1
	c.ConsoleHosts = p.lists["barnabas.console.hosts"]
	for _, name := range c.ConsoleHosts {
		if strings.ContainsAny(name, ":/*") {
			p.fault("barnabas.console.hosts", "%q is not a host name: omit the scheme, the port and wildcards", name)
		}
	}
	c.ConsoleAnonymous = p.ints["barnabas.console.anonymous"] == 1
	if p.has("barnabas.console.changes") {
		c.ConsoleChanges = new(p.ints["barnabas.console.changes"] == 1)
	}
	c.Schemas = p.given["barnabas.console.schemas"]
	c.SchemaRegistry = p.given["barnabas.console.schema.registry"]
	if u, err := url.Parse(c.SchemaRegistry); c.SchemaRegistry != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https") {
		p.fault("barnabas.console.schema.registry", "is not an http or https URL") // not quoted: it may contain a password
	}
	c.ClusterAdvertise = p.given["cluster.advertised.listener"]
	if c.ClusterAdvertise == "" {
		if h, port, err := splitHostPort(c.ClusterListen); err == nil {
			if isWildcard(h) {
				h = public
			}
			c.ClusterAdvertise = net.JoinHostPort(h, strconv.Itoa(port))
		}
	}
	if p.has("ssl.keystore.location") || p.has("ssl.keystore.key") {
		p.otherTLS(c)
	}
	p.zooKeeperLogins(c)
	usesKerberos := func(l Listener) bool { return l.SASL != nil && l.SASL.Kerberos != nil }
	if c.ZooKeeperKerberos == nil && !slices.ContainsFunc(c.Listeners, usesKerberos) {
		p.unused("without a listener that uses GSSAPI", kerberosNames, kerberosService)
	}
	p.chroots(c)
	p.distinctPorts(c)
}

// otherTLS enables TLS on the ZooKeeper and admin ports. They request client certificates if the
// Kafka listeners do, but never require one, since they also accept plaintext.
func (p *parser) otherTLS(c *Config) {
	files := func() *tlsfiles.Config {
		f := p.tls("")
		trusts := p.has("ssl.truststore.location") || p.has("ssl.truststore.certificates")
		has := func(protocol string) bool {
			return slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.Protocol == protocol })
		}
		trusts = trusts && (has("SSL") || !has("SASL_SSL")) // as in Kafka, certificates do not authenticate on SASL_SSL
		if asked := f.ClientAuth; trusts && asked != "" && asked != "none" {
			f.ClientAuth = "requested"
		} else {
			f.ClientAuth = "none"
		}
		return f
	}
	if c.AdminListen != "" {
		c.AdminTLS = files()
	}
	if c.ZooKeeperListen != "" {
		c.ZooKeeperTLS = files()
	}
}

// chroots reads zookeeper.chroots and the chroot of zookeeper.connect, which is otherwise unused,
// so that clients can keep their connect strings.
func (p *parser) chroots(c *Config) {
	set := map[string]bool{}
	add := func(key, v string) {
		v = strings.TrimRight(v, "/")
		switch {
		case v == "":
		case v[0] != '/' || strings.Contains(v, "//") || strings.Contains(v+"/", "/./") || strings.Contains(v+"/", "/../"):
			p.fault(key, "%q is not a path such as /kafka", v)
		default:
			set[v] = true
		}
	}
	if _, root, ok := strings.Cut(p.given["zookeeper.connect"], "/"); ok {
		add("zookeeper.connect", "/"+root)
	}
	for _, v := range p.lists["zookeeper.chroots"] {
		add("zookeeper.chroots", v)
	}
	c.ZooKeeperChroots = slices.AppendSeq(c.ZooKeeperChroots, maps.Keys(set))
	sort.Strings(c.ZooKeeperChroots)
}

// distinctPorts reports two listeners on one address, naming both keys, before binding would fail.
func (p *parser) distinctPorts(c *Config) {
	type use struct{ host, key string }
	used := map[int][]use{}
	add := func(key, addr string) {
		host, port, err := splitHostPort(addr)
		if err != nil || port == 0 {
			return
		}
		for _, u := range used[port] {
			if u.host == host || isWildcard(u.host) || isWildcard(host) {
				p.fault(key, "port %d is already used by %s: choose another", port, u.key)
			}
		}
		used[port] = append(used[port], use{host, key})
	}
	for _, l := range c.Listeners {
		add("listeners", l.Address())
	}
	add("cluster.port", c.ClusterListen)
	add("zookeeper.port", c.ZooKeeperListen)
	add("admin.port", c.AdminListen)
}

// listenerConnections reads listener.name.<name>.max.connections.
func (p *parser) listenerConnections(listeners []Listener) (byName map[string]int) {
	for _, l := range listeners {
		if most, ok := p.ints[listenerKeyPrefix(l.Name)+setting.MaxConnections.Name]; ok {
			if byName == nil {
				byName = map[string]int{}
			}
			byName[l.Name] = int(most)
		}
	}
	return byName
}
