package clientauth

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

func (l loader) mechanism() (sasl.Mechanism, error) {
	mechanism := l.Settings["sasl.mechanism"]
	if mechanism == "OAUTHBEARER" {
		return l.oauthBearer()
	}
	if mechanism == "GSSAPI" {
		return l.kerberos()
	}
	user := l.jaasOptions()
	if user["username"] == "" || user["password"] == "" {
		return nil, errors.New(`sasl.jaas.config needs username="..." and password="...", or KAFKA_OPTS must name a JAAS file with a KafkaClient section`)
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
	return nil, fmt.Errorf("sasl.mechanism=%s is not supported: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI", mechanism)
}

var krb5Comment = lazyregexp.New(`([#;].*)`)

// kerberos authenticates as Java's Krb5LoginModule does: with a keytab, or with the ticket cache of kinit.
func (l loader) kerberos() (sasl.Mechanism, error) {
	options := l.jaasOptions()
	service := cmp.Or(l.Settings["sasl.kerberos.service.name"], options["serviceName"])
	if service == "" {
		return nil, errors.New("sasl.kerberos.service.name is missing: set it to kafka for brokers named kafka/host@REALM, or set sasl.mechanism, which defaults to GSSAPI")
	}
	if l.local {
		text, err := textfile.ReadCommented(cmp.Or(os.Getenv("KRB5_CONFIG"),
			javaconf.SystemProperties(os.Getenv("KAFKA_OPTS"))["java.security.krb5.conf"], "/etc/krb5.conf"), krb5Comment)
		if err != nil {
			return nil, fmt.Errorf("krb5.conf: %w", err)
		}
		l.Files["krb5.conf"] = []byte(text)
	}
	conf, err := parseKrb5Conf(string(l.Files["krb5.conf"]))
	if err != nil {
		return nil, fmt.Errorf("krb5.conf: %w", err)
	}
	if file := options["keyTab"]; file != "" {
		keys := keytab.New()
		if data, err := l.read("keytab", file); err != nil || keys.Unmarshal(data) != nil {
			return nil, fmt.Errorf("%s cannot be read, or is not a keytab", file) // the error may have the keys in it
		}
		user, realm, _ := strings.Cut(options["principal"], "@")
		return gssapiWithKeytab(user, cmp.Or(realm, conf.LibDefaults.DefaultRealm), keys, conf, service), nil
	}
	if !l.local {
		return nil, errors.New(`sasl.jaas.config needs keyTab="...": brokers cannot use your ticket cache`)
	}
	file := cmp.Or(options["ticketCache"], strings.TrimPrefix(os.Getenv("KRB5CCNAME"), "FILE:"), fmt.Sprintf("/tmp/krb5cc_%d", os.Getuid()))
	cache, err := loadTicketCache(file)
	if err != nil {
		return nil, fmt.Errorf(`sasl.jaas.config names no keyTab="...", and there is no ticket cache (run kinit): %w`, err)
	}
	return gssapiWithTicketCache(cache, conf, service)
}

// jaasOptions returns the options of the login module. Their librdkafka equivalents take
// precedence, so that a variable can override one.
func (l loader) jaasOptions() map[string]string {
	options, _ := javaconf.Options(l.Settings["sasl.jaas.config"])
	for option, key := range map[string]string{
		"username":  "sasl.username",
		"password":  "sasl.password",
		"keyTab":    "sasl.kerberos.keytab",
		"principal": "sasl.kerberos.principal",
	} {
		options[option] = cmp.Or(l.Settings[key], options[option])
	}
	return options
}
