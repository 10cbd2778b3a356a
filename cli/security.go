package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/internal/javaconf"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
)

// account is who a client is, and how it connects.
type account struct {
	protocol       string         // security.protocol; empty: PLAINTEXT
	mechanism      string         // of SASL
	login          sasl.Mechanism // nil: none
	user, password string         // empty: it has none
	tls            *tls.Config
	settings       map[string]string // every key of the file
}

// readAccount reads a file of client settings, as Kafka's tools take it: security.protocol, ssl.* and sasl.*.
// BARNABAS_CLIENT_ variables override them.
func readAccount(name string) (account, error) { return readAccountWith(name, os.Environ()) }

func readAccountWith(name string, environ []string) (who account, err error) {
	set, err := readClientSettings(name, environ)
	if err != nil {
		return who, usagef("--command-config: %v", err)
	}
	if name == "" && len(set) == 0 {
		return who, nil
	}
	who.settings = set
	who.protocol = strings.ToUpper(cmp.Or(set["security.protocol"], "PLAINTEXT"))
	switch who.protocol {
	case "PLAINTEXT", "SSL":
	case "SASL_PLAINTEXT", "SASL_SSL":
		if who.login, err = login(set); err != nil {
			return who, err
		}
		user := jaasOptions(set)
		who.user, who.password, who.mechanism = user["username"], user["password"], set["sasl.mechanism"]
	default:
		return who, usagef("--command-config: security.protocol=%s is not one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL", who.protocol)
	}
	if !strings.HasSuffix(who.protocol, "SSL") {
		return who, nil
	}
	store := func(which string) tlsfiles.Store {
		return tlsfiles.Store{Type: set["ssl."+which+".type"], Location: set["ssl."+which+".location"], Password: set["ssl."+which+".password"]}
	}
	own, trusted := store("keystore"), store("truststore")
	if key := set["ssl.keystore.key"]; key != "" {
		own.PEM = set["ssl.keystore.certificate.chain"] + "\n" + key
	}
	trusted.PEM = set["ssl.truststore.certificates"]
	host, said := set["ssl.endpoint.identification.algorithm"]
	if who.tls, err = tlsfiles.Client(tlsfiles.Config{KeyStore: own, TrustStore: trusted, KeyPassword: set["ssl.key.password"]}, said && host == ""); err != nil {
		return who, Usage(fmt.Errorf("--command-config: %w", err))
	}
	return who, nil
}

// security is how Kafka's clients connect with a file of client settings.
func security(name string) (opts []kgo.Opt, err error) {
	who, err := readAccount(name)
	if err != nil {
		return nil, err
	}
	if who.login != nil {
		opts = append(opts, kgo.SASL(who.login))
	}
	if who.tls != nil {
		opts = append(opts, kgo.DialTLSConfig(who.tls))
	}
	return opts, nil
}

// login is how sasl.* has a client log in.
func login(set map[string]string) (sasl.Mechanism, error) {
	mechanism := set["sasl.mechanism"]
	if mechanism == "OAUTHBEARER" {
		token, ok := strings.CutPrefix(set["sasl.oauthbearer.token.endpoint.url"], "file://")
		if !ok {
			return nil, usagef("--command-config: sasl.oauthbearer.token.endpoint.url needs to be a file:///... URL of a file that contains the token")
		}
		return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			text, err := os.ReadFile(token)
			return oauth.Auth{Token: strings.TrimSpace(string(text))}, err
		}), nil
	}
	if mechanism == "GSSAPI" {
		return tickets(set)
	}
	user := jaasOptions(set)
	if user["username"] == "" || user["password"] == "" {
		return nil, usagef(`--command-config: sasl.jaas.config needs username="..." and password="...", or KAFKA_OPTS must name a JAAS file with a KafkaClient section`)
	}
	by := scram.Auth{User: user["username"], Pass: user["password"], IsToken: strings.EqualFold(user["tokenauth"], "true")}
	switch mechanism {
	case "PLAIN":
		return plain.Auth{User: by.User, Pass: by.Pass}.AsMechanism(), nil
	case "SCRAM-SHA-256":
		return by.AsSha256Mechanism(), nil
	case "SCRAM-SHA-512":
		return by.AsSha512Mechanism(), nil
	}
	return nil, usagef("--command-config: sasl.mechanism=%s is not supported: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI", mechanism)
}

// tickets has a client log in by Kerberos, as Java's Krb5LoginModule does: with a keytab, or with what kinit has left.
func tickets(set map[string]string) (sasl.Mechanism, error) {
	wrong := func(err error) (sasl.Mechanism, error) { return nil, Usage(fmt.Errorf("--command-config: %w", err)) }
	options := jaasOptions(set)
	service := cmp.Or(set["sasl.kerberos.service.name"], options["serviceName"])
	if service == "" {
		return wrong(errors.New("sasl.kerberos.service.name is missing: set it to kafka for brokers named kafka/host@REALM, or set sasl.mechanism, which defaults to GSSAPI"))
	}
	conf, err := config.Load(cmp.Or(os.Getenv("KRB5_CONFIG"), javaconf.SystemProperties(os.Getenv("KAFKA_OPTS"))["java.security.krb5.conf"], "/etc/krb5.conf"))
	if err != nil {
		return wrong(fmt.Errorf("krb5.conf: %w", err))
	}
	if file := options["keyTab"]; file != "" {
		keys, err := keytab.Load(file)
		if err != nil {
			return wrong(fmt.Errorf("%s cannot be read, or is not a keytab", file)) // the error may have the keys in it
		}
		user, realm, _ := strings.Cut(options["principal"], "@")
		return kerberos.Auth{Client: client.NewWithKeytab(user, cmp.Or(realm, conf.LibDefaults.DefaultRealm), keys, conf), Service: service}.AsMechanismWithClose(), nil
	}
	file := cmp.Or(options["ticketCache"], strings.TrimPrefix(os.Getenv("KRB5CCNAME"), "FILE:"), fmt.Sprintf("/tmp/krb5cc_%d", os.Getuid()))
	cache, err := credentials.LoadCCache(file)
	if err != nil {
		return wrong(fmt.Errorf(`sasl.jaas.config names no keyTab="...", and there is no ticket cache (run kinit): %w`, err))
	}
	by, err := client.NewFromCCache(cache, conf)
	if err != nil {
		return wrong(err)
	}
	return kerberos.Auth{Client: by, Service: service}.AsMechanismWithClose(), nil
}

// jaasOptions returns the options of the login module. Their librdkafka equivalents take precedence, so that a variable can override one.
func jaasOptions(set map[string]string) map[string]string {
	options, _ := javaconf.Options(set["sasl.jaas.config"])
	for option, key := range map[string]string{"username": "sasl.username", "password": "sasl.password", "keyTab": "sasl.kerberos.keytab", "principal": "sasl.kerberos.principal"} {
		options[option] = cmp.Or(set[key], options[option])
	}
	return options
}
