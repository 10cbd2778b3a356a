package configload

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// This file turns environment variables into configuration keys: barnabas's own, and those that Kafka's
// container images accept. It writes them to rawConfig.values, over what the configuration file has set.

const (
	kafkaPrefix   = "KAFKA_"     // the images of Apache, Confluent and wurstmeister
	bitnamiPrefix = "KAFKA_CFG_" // Bitnami's image
	// imageSecrets is where the images of Apache and Confluent find the files that _FILENAME and
	// _CREDENTIALS variables name.
	imageSecrets = "/etc/kafka/secrets"
)

var (
	// processVariable matches variables that configure the process, the client commands or a JVM,
	// not the broker.
	processVariable = lazyregexp.New(`^BARNABAS_(CONFIG|LOG_LEVEL|LOG_FORMAT|TOOLS|PROFILE|` +
		`BOOTSTRAP_SERVER|ZOOKEEPER|ADMIN|COMMAND_CONFIG|CLIENT_(SECURITY|SASL|SSL)_.*)$|` +
		`^KAFKA_((.*_)?OPTS|HOME|VERSION|DEBUG|CREATE_TOPICS(_SEPARATOR)?|JMX_.*|(TOOLS_)?LOG4J_.*)$`)
	// serviceLink matches what Kubernetes sets in every pod for a service called kafka or barnabas.
	serviceLink = lazyregexp.New(`_SERVICE_(HOST|PORT)|_PORT_\d+_(TCP|UDP)`)
)

// imageKeys are the variables that an image's start script turns into a key of another name.
var imageKeys = map[string]string{
	"KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location", "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
	"KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password", "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
	"KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password", "KAFKA_TLS_CLIENT_AUTH": "ssl.client.auth",
}

func isServiceLink(name, value string) bool {
	return serviceLink.MatchString(name) || strings.HasSuffix(name, "_PORT") && strings.Contains(value, "://")
}

// variable is an environment variable and the key that it sets.
type variable struct {
	name, key, value string
	recognized       bool
}

func getenv(environ []string, name string) string {
	for _, kv := range environ {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return ""
}

// variables returns the environment variables with a prefix. Empty ones count as unset, because
// Compose passes undefined variables as empty.
func (rc *rawConfig) variables(environ []string, prefix string) (out []variable) {
	listeners := cmp.Or(rc.get("listeners"), getenv(environ, kafkaPrefix+"ADVERTISED_LISTENERS"))
	for _, kv := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(kv, "=")
		rest, ok := strings.CutPrefix(name, prefix)
		notASetting := processVariable.MatchString(name) || isServiceLink(name, value)
		hasLongerPrefix := prefix == kafkaPrefix && strings.HasPrefix(name, bitnamiPrefix)
		if !ok || value == "" || notASetting || hasLongerPrefix {
			continue
		}
		key, recognized := config.KeyOfVariable(rest, listeners)
		out = append(out, variable{name, cmp.Or(imageKeys[name], key), value, recognized || imageKeys[name] != ""})
	}
	return out
}

// kafkaVariables returns the variables that are meant for Kafka, in rising precedence.
func (rc *rawConfig) kafkaVariables(environ []string) (out []variable) {
	if file := systemProperties(environ)[javaconf.JAASProperty]; file != "" && rc.values[javaconf.JAASProperty] == "" {
		out = append(out, variable{"KAFKA_OPTS", javaconf.JAASProperty, file, true})
	}
	return slices.Concat(out, rc.variables(environ, kafkaPrefix), rc.variables(environ, bitnamiPrefix))
}

func systemProperties(environ []string) map[string]string {
	return javaconf.SystemProperties(getenv(environ, "KAFKA_OPTS"))
}

// readEnvironment applies the variables, and then the explicit values.
func (rc *rawConfig) readEnvironment(environ []string, explicit map[string]string) error {
	rc.system = systemProperties(environ)
	// Listener names are needed to parse the names of per-listener variables.
	if listeners := cmp.Or(explicit["listeners"], getenv(environ, bitnamiPrefix+"LISTENERS"), getenv(environ, kafkaPrefix+"LISTENERS")); listeners != "" {
		rc.values["listeners"] = listeners
	}
	declared := config.Keys()
	for _, v := range append(rc.kafkaVariables(environ), rc.variables(environ, config.EnvPrefix)...) {
		switch {
		case slices.ContainsFunc(declared, func(k config.Key) bool { return k.Env == v.name }): // among the explicit values
		case !v.recognized:
			rc.note(v.name, "this environment variable matches no key and is ignored")
		case imageKeys[v.name] != "" && strings.HasSuffix(v.name, "_FILENAME"):
			rc.values[v.key] = secretFile(v.value)
		case imageKeys[v.name] != "" && strings.HasSuffix(v.name, "_CREDENTIALS"):
			password, err := textfile.ReadSecret(secretFile(v.value))
			if err != nil {
				return fmt.Errorf("%s: %w", v.name, err)
			}
			rc.values[v.key] = password
		default:
			rc.values[v.key] = v.value
		}
	}
	maps.Copy(rc.values, explicit)
	return nil
}

func secretFile(name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(imageSecrets, name)
}
