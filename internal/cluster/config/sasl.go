package config

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

const (
	oauthBearer = "OAUTHBEARER"
	gssapi      = "GSSAPI"
)

// mechanisms are the supported SASL mechanisms.
var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", oauthBearer, gssapi}

// login is a JAAS configuration, with its source for error messages.
type login struct{ source, modules string }

// login returns the value of a key, or else the modules of a section of the JAAS file.
func (p *parser) login(key, section, modules string) login {
	if p.has(key) || p.JAAS[section] == nil {
		return login{key, p.given[key]}
	}
	return login{"section " + section + " of the JAAS file", modules}
}

// listenerLogin returns the JAAS configuration of a listener's mechanism, with Kafka's precedence.
func (p *parser) listenerLogin(listener, mechanism string) login {
	section := strings.ToLower(listener) + ".KafkaServer"
	if p.JAAS[section] == nil {
		section = "KafkaServer"
	}
	return p.login(mechanismKeyPrefix(listener, mechanism)+"sasl.jaas.config", section, javaconf.JAAS(p.JAAS).Module(section, mechanism))
}

func jaasOptions(modules string) map[string]string {
	options, _ := javaconf.Options(modules)
	return options
}

// jaasUsers returns the passwords in a JAAS configuration by user. As in Kafka, a user with an
// empty password cannot authenticate.
func jaasUsers(config string) map[string]string {
	out := map[string]string{}
	for name, password := range jaasOptions(config) {
		if user, ok := strings.CutPrefix(name, "user_"); ok && password != "" {
			out[user] = password
		}
	}
	return out
}

const noUsers = `names no user: add user_alice="password" to the login module, in the key or in the JAAS file (java.security.auth.login.config)`

func (p *parser) users(l login) map[string]string {
	if _, balanced := javaconf.Options(l.modules); !balanced {
		p.fault(l.source, `has unbalanced quotes: write each user as user_alice="password", and escape a quote in a password with a backslash`)
	}
	return jaasUsers(l.modules)
}

// builtInHandlers are Kafka's default callback handlers for PLAIN, SCRAM and GSSAPI.
var builtInHandlers = []string{
	kafkaSecurity + "plain.internals.PlainServerCallbackHandler",
	kafkaSecurity + "scram.internals.ScramServerCallbackHandler",
	kafkaSecurity + "authenticator.SaslServerCallbackHandler",
}

// sasl reads a listener's SASL mechanisms and credentials.
func (p *parser) sasl(listener string) *SASL {
	const key, jaas, handler = "sasl.enabled.mechanisms", "sasl.jaas.config", "sasl.server.callback.handler.class"
	s := &SASL{}
	named, ok := p.given[listenerKeyPrefix(listener)+key]
	if !ok {
		named = p.given[key]
	}
	if named == "" && p.listenerLogin(listener, gssapi).modules != "" {
		named = gssapi // Kafka's default
	}
	for m := range strings.SplitSeq(named, ",") {
		switch m = strings.ToUpper(strings.TrimSpace(m)); {
		case m == "":
		case !slices.Contains(mechanisms, m):
			p.fault(key, "%s is not supported: use %s", m, strings.Join(mechanisms, ", "))
		default:
			s.Mechanisms = append(s.Mechanisms, m)
		}
	}
	if named == "" {
		p.fault(key, "is missing: %s needs one or more of %s", listener, strings.Join(mechanisms, ", "))
	}
	plain := p.listenerLogin(listener, "PLAIN")
	s.Passwords = p.users(plain)
	for _, m := range mechanisms {
		of := mechanismKeyPrefix(listener, m)
		switch {
		case !slices.Contains(s.Mechanisms, m):
			p.unused("while "+m+" is not among sasl.enabled.mechanisms", of+jaas, of+handler)
			continue
		case m == oauthBearer:
			s.Tokens = p.tokens(listener)
		case m == gssapi:
			s.Kerberos = p.kerberos(p.listenerLogin(listener, m), listener)
		case m == "PLAIN" && plain.modules == "" && len(s.Mechanisms) > 1:
			p.note(p.mostSpecificKey(listener, "", key),
				"PLAIN has no PlainLoginModule with users, so no client of "+listener+" can use it")
		case m == "PLAIN" && len(s.Passwords) == 0:
			p.fault(plain.source, noUsers)
		case m != "PLAIN":
			p.unused("because SCRAM credentials are stored in the metadata log, and "+whyNodes, of+jaas)
		}
		if class := p.given[of+handler]; m != oauthBearer && class != "" && !slices.Contains(builtInHandlers, class) {
			p.refuse(of+handler, "%q is not supported: "+
				"move its users to SCRAM, OAUTHBEARER or user_NAME options of PlainLoginModule, then remove this key", class)
		}
		if d := p.ints[p.mostSpecificKey(listener, m, "connections.max.reauth.ms")]; d > 0 {
			if s.Lifetimes == nil {
				s.Lifetimes = map[string]time.Duration{}
			}
			s.Lifetimes[m] = time.Duration(d)
		}
	}
	return s
}

// validators are the classes, across Kafka releases, that verify a token's signature.
var validators = []string{
	"org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
	"org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
	"org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
	"org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
}

// tokens reads a listener's OAUTHBEARER settings.
func (p *parser) tokens(listener string) *Tokens {
	name := func(key string) string { return p.mostSpecificKey(listener, oauthBearer, key) }
	text := func(key string) string { return p.given[name("sasl.oauthbearer."+key)] }
	number := func(key string) int64 { return p.ints[name("sasl.oauthbearer."+key)] }
	t := &Tokens{
		Keys:       text("jwks.endpoint.url"),
		Refresh:    time.Duration(number("jwks.endpoint.refresh.ms")),
		Backoff:    time.Duration(number("jwks.endpoint.retry.backoff.ms")),
		MaxBackoff: time.Duration(number("jwks.endpoint.retry.backoff.max.ms")),
		Audiences:  p.lists[name("sasl.oauthbearer.expected.audience")],
		Issuer:     text("expected.issuer"),
		Skew:       time.Duration(number("clock.skew.seconds")) * time.Second,
		ScopeClaim: text("scope.claim.name"),
		SubClaim:   text("sub.claim.name"),
	}
	t.ScopeClaim = cmp.Or(t.ScopeClaim, "scope")
	t.SubClaim = cmp.Or(t.SubClaim, "sub")
	for _, key := range []string{
		mechanismKeyPrefix(listener, oauthBearer) + "sasl.server.callback.handler.class",
		name("sasl.oauthbearer.jwt.validator.class"),
	} {
		if class := p.given[key]; class != "" && !slices.Contains(validators, class) {
			p.fault(key, "%s is not supported: tokens are verified against a JWKS; remove this key, or set it to %s", class, validators[0])
		}
	}
	switch {
	case t.Keys == "":
		p.fault("sasl.oauthbearer.jwks.endpoint.url",
			"is missing: OAUTHBEARER needs the identity provider's public keys; unsigned tokens are not accepted")
	case !isKeySetURL(t.Keys):
		p.fault(name("sasl.oauthbearer.jwks.endpoint.url"), "is neither file:///path nor an http or https URL") // not quoted: it may contain a password
	}
	if t.Audiences == nil && number("allow.unverified.audience") == 0 {
		p.fault("sasl.oauthbearer.expected.audience",
			"is missing: list the accepted audiences, or set sasl.oauthbearer.allow.unverified.audience=true")
	}
	if t.Issuer == "" && number("allow.unverified.issuer") == 0 {
		p.fault("sasl.oauthbearer.expected.issuer",
			"is missing: name the token issuer, or set sasl.oauthbearer.allow.unverified.issuer=true")
	}
	options := jaasOptions(p.listenerLogin(listener, oauthBearer).modules)
	t.Trust = tlsfiles.Store{
		Type:     options["ssl.truststore.type"],
		Location: options["ssl.truststore.location"],
		Password: options["ssl.truststore.password"],
	}
	return t
}

// serverPrincipal matches a Kerberos service principal, service/host@REALM.
var serverPrincipal = lazyregexp.New(`^[^/@]+/[^/@]+@[^/@]+$`)

const (
	kerberosNames   = "sasl.kerberos.principal.to.local.rules"
	kerberosService = "sasl.kerberos.service.name"
)

// kerberos reads the keytab, service principal and name mapping rules of a listener, or of the
// ZooKeeper port if listener is empty.
func (p *parser) kerberos(jaas login, listener string) *kerberos.Config {
	options := jaasOptions(jaas.modules)
	c := &kerberos.Config{Keytab: options["keyTab"], Principal: options["principal"]}
	if c.Keytab == "" || !serverPrincipal.MatchString(c.Principal) {
		p.fault(jaas.source, "needs a keytab and a service principal: "+
			`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/etc/krb5.keytab" principal="service/host@REALM";`)
	}
	var err error
	if c.Names, err = kerberos.ParseNames(p.lists[p.mostSpecificKey(listener, gssapi, kerberosNames)]); err != nil {
		p.fault(kerberosNames, "%v", err)
	}
	if asked := p.given[p.mostSpecificKey(listener, gssapi, kerberosService)]; listener != "" && asked != "" && !strings.HasPrefix(c.Principal, asked+"/") {
		p.fault(kerberosService, "%s does not match the service principal %s", asked, c.Principal)
	}
	return c
}

func mechanismKeyPrefix(listener, mechanism string) string {
	return listenerKeyPrefix(listener) + strings.ToLower(mechanism) + "."
}

// mostSpecificKey returns the form in which key is set: per mechanism, per listener or broker-wide.
func (p *parser) mostSpecificKey(listener, mechanism, key string) string {
	for _, before := range []string{mechanismKeyPrefix(listener, mechanism), listenerKeyPrefix(listener)} {
		if p.has(before + key) {
			return before + key
		}
	}
	return key
}

// initialUser reads barnabas.initial.user and the name of its password file.
func (p *parser) initialUser(c *Config) {
	const user, file = "barnabas.initial.user", "barnabas.initial.user.password.file"
	c.InitialUser, c.InitialPasswordFile = p.given[user], p.given[file]
	switch a := c.Authorizer; {
	case c.InitialUser == "":
		p.unused("without "+user, file)
	case c.InitialPasswordFile == "":
		p.fault(user, "needs a password: set %s", file)
	case a != nil && !a.Open && !slices.Contains(a.SuperUsers, "User:"+c.InitialUser):
		p.fault(user, "%s would have no permissions: add User:%[1]s to super.users", c.InitialUser)
	}
}

// delegation reads delegation.token.*.
func (p *parser) delegation(c *Config) {
	const key, old = "delegation.token.secret.key", "delegation.token.master.key"
	if c.Delegation.Key = p.given[key]; c.Delegation.Key == "" {
		c.Delegation.Key = p.given[old]
	} else {
		p.unused("with "+key, old)
	}
	ms := func(key string) time.Duration { return time.Duration(p.ints["delegation.token."+key]) }
	c.Delegation.MaxLifetime = ms("max.lifetime.ms")
	c.Delegation.Expiry = ms("expiry.time.ms")
	c.Delegation.Delete = ms("expiry.check.interval.ms")
	if c.Delegation.Key == "" {
		p.unused(
			"without "+key,
			"delegation.token.max.lifetime.ms",
			"delegation.token.expiry.time.ms",
			"delegation.token.expiry.check.interval.ms",
		)
	}
}

// isKeySetURL reports whether text is a URL from which a JWKS can be read.
func isKeySetURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	switch u.Scheme {
	case "file":
		return u.Path != ""
	case "http", "https":
		return u.Host != ""
	}
	return false
}
