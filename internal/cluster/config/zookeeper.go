package config

import (
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"strings"
	"time"
)

const superDigestKey = "zookeeper.digestauthenticationprovider.superdigest"

// skipACL reads zookeeper.skipacl, accepting ZooKeeper's yes and no as well as true and false.
func (p *parser) skipACL() bool {
	const key = "zookeeper.skipacl"
	switch strings.ToLower(p.given[key]) {
	case "yes", "true":
		return true
	case "", "no", "false":
	default:
		p.fault(key, "%q is neither yes nor no", p.given[key])
	}
	return false
}

// superDigest validates the digest. Its error omits the value, which may be the password itself.
func (p *parser) superDigest() string {
	digest := p.given[superDigestKey]
	_, encoded, _ := strings.Cut(digest, ":")
	if sum, err := base64.StdEncoding.DecodeString(encoded); digest != "" && (err != nil || len(sum) != sha1.Size) {
		p.fault(superDigestKey, "is not a digest: write the user name, a colon, and the output of `printf user:password | openssl sha1 -binary | base64`")
	}
	return digest
}

const (
	zooKeeperJAAS = "zookeeper.sasl.jaas.config"
	setACL        = "zookeeper.set.acl"
)

// zooKeeperLogins reads who can authenticate on the ZooKeeper port.
func (p *parser) zooKeeperLogins(c *Config) {
	switch login := p.login(zooKeeperJAAS, "Server", strings.Join(p.JAAS["Server"], " ")); {
	case login.modules == "":
	case c.ZooKeeperListen == "":
		p.unused("without a ZooKeeper port", zooKeeperJAAS)
	default:
		if strings.Contains(login.modules, "Krb5LoginModule") {
			c.ZooKeeperKerberos = p.kerberos(login, "")
		}
		if c.ZooKeeperUsers = p.users(login); len(c.ZooKeeperUsers) == 0 && c.ZooKeeperKerberos == nil {
			p.fault(login.source, noUsers)
		}
	}
}

// zooKeeperAccess reads what clients of the ZooKeeper port may do.
func (p *parser) zooKeeperAccess(c *Config) {
	const shortest, longest, required = "zookeeper.min.session.timeout.ms", "zookeeper.max.session.timeout.ms", "zookeeper.sasl.required"
	c.ZooKeeperMinSession = time.Duration(p.ints[shortest])
	c.ZooKeeperMaxSession = time.Duration(p.ints[longest])
	if c.ZooKeeperMinSession > c.ZooKeeperMaxSession {
		p.fault(shortest, "%s is above %s %s", c.ZooKeeperMinSession, longest, c.ZooKeeperMaxSession)
	}
	if c.ZooKeeperListen == "" {
		p.unused("without a ZooKeeper port", setACL, required, shortest, longest)
		return
	}
	c.ZooKeeperRequireSASL = p.ints[required] == 1
	c.ZooKeeperSetACL = p.protectsZnodes(c)
	p.ints[setACL] = 0 // DescribeConfigs reports the effective value
	if c.ZooKeeperSetACL {
		p.ints[setACL] = 1
	}
	if c.ZooKeeperSetACL || c.ZooKeeperRequireSASL {
		p.brokerIdentity(c)
	}
	certificates := c.ZooKeeperTLS != nil && c.ZooKeeperTLS.ClientAuth != "none"
	switch {
	case len(c.ZooKeeperUsers) > 0 || c.ZooKeeperKerberos != nil:
	case c.ZooKeeperRequireSASL:
		p.fault(required, "no ZooKeeper client could authenticate: "+
			"add users in %s, or in the Server section of the JAAS file", zooKeeperJAAS)
	case c.ZooKeeperSetACL && p.has(setACL) && !certificates && !p.has(superDigestKey) && !c.superUsersHaveSCRAM():
		p.note(setACL, "is enforced, but no ZooKeeper client can authenticate: "+
			"to administer the cluster through that port, add users in "+zooKeeperJAAS)
	}
}

// superUsersHaveSCRAM reports whether super users can authenticate on the ZooKeeper port with their SCRAM passwords.
func (c *Config) superUsersHaveSCRAM() bool {
	if c.Authorizer == nil || len(c.Authorizer.SuperUsers) == 0 {
		return false
	}
	isSCRAM := func(mechanism string) bool { return strings.HasPrefix(mechanism, "SCRAM-") }
	return slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.SASL != nil && slices.ContainsFunc(l.SASL.Mechanisms, isSCRAM) })
}

// protectsZnodes returns the effective zookeeper.set.acl, and reports if turning it off would let
// the ZooKeeper port bypass the authentication of the Kafka listeners.
func (p *parser) protectsZnodes(c *Config) bool {
	kafkaAllowsAnonymous := !c.AuthenticatesAt(c.ZooKeeperListen)
	protects := !kafkaAllowsAnonymous
	if p.has(setACL) {
		protects = p.ints[setACL] == 1
	}
	authorizerDenies := c.Authorizer != nil && !c.Authorizer.Open
	otherwiseGuarded := c.ZooKeeperRequireSASL || authorizerDenies
	if protects || kafkaAllowsAnonymous || otherwiseGuarded {
		return protects
	}
	const risk = "Kafka clients must authenticate at the ZooKeeper port's address, " +
		"but unauthenticated ZooKeeper clients can create SCRAM users and delete topics: set zookeeper.set.acl=true"
	p.note(setACL, risk)
	return false
}

// brokerIdentity reads the Client section of the JAAS file. Kafka grants its znodes to that
// identity alone, so administrative tools use it too.
func (p *parser) brokerIdentity(c *Config) {
	options := jaasOptions(strings.Join(p.JAAS["Client"], " "))
	if len(c.ZooKeeperUsers) == 0 && options["username"] != "" && options["password"] != "" {
		c.ZooKeeperUsers = map[string]string{options["username"]: options["password"]}
	}
	service, _, _ := strings.Cut(strings.ReplaceAll(options["principal"], "@", "/"), "/")
	// Only an explicit zookeeper.set.acl limits the administrators. Otherwise every authenticated client is
	// one.
	if user := cmp.Or(options["username"], service); user != "" && p.has(setACL) {
		c.ZooKeeperAdmins = []string{"User:" + user, "User:super"} // super is ZooKeeper's SASL superuser
		if c.Authorizer != nil {
			c.ZooKeeperAdmins = append(c.ZooKeeperAdmins, c.Authorizer.SuperUsers...)
		}
	}
}
