package connect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// This file reads client settings from properties files and the environment.

// VariablePrefix starts the environment variables for security settings:
// BARNABAS_CLIENT_SASL_PASSWORD is sasl.password.
const VariablePrefix = "BARNABAS_CLIENT_"

// SecurityKeys are the client properties that secure a connection, with Java's and librdkafka's names.
var SecurityKeys = []string{
	"security.protocol",
	"sasl.mechanism",
	"sasl.mechanisms",
	"sasl.jaas.config",
	"sasl.username",
	"sasl.password",
	"sasl.oauthbearer.token.endpoint.url",
	"sasl.oauthbearer.client.id",
	"sasl.oauthbearer.client.secret",
	"sasl.oauthbearer.scope",
	"sasl.oauthbearer.extensions",
	"sasl.oauthbearer.client.credentials.client.id",
	"sasl.oauthbearer.client.credentials.client.secret",
	"sasl.oauthbearer.header.urlencode",
	"sasl.kerberos.service.name",
	"sasl.kerberos.keytab",
	"sasl.kerberos.principal",
	"ssl.keystore.type",
	"ssl.keystore.location",
	"ssl.keystore.password",
	"ssl.keystore.key",
	"ssl.keystore.certificate.chain",
	"ssl.key.password",
	"ssl.truststore.type",
	"ssl.truststore.location",
	"ssl.truststore.password",
	"ssl.truststore.certificates",
	"ssl.endpoint.identification.algorithm",
	"ssl.ca.location",
	"ssl.key.location",
	"ssl.certificate.location",
}

// ReadProperties reads a properties file or JSON object, if one is named, and applies the client
// variables in environ.
func ReadProperties(file string, environ []string) (map[string]string, error) {
	settings := map[string]string{}
	if file != "" {
		text, err := textfile.ReadUnchecked(file)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(strings.TrimSpace(text), "{") {
			if err := textfile.Check(text); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			if err := json.Unmarshal([]byte(text), &settings); err != nil {
				return nil, fmt.Errorf("%s: expected a JSON object with string values, as printed by `profile show -o json`: %w", file, err)
			}
			text = "" // no properties follow
		}
		properties, err := javaconf.Properties([]byte(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, p := range properties {
			settings[p.Key] = strings.TrimSpace(p.Value)
		}
	}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if key, ok := strings.CutPrefix(name, VariablePrefix); ok && value != "" {
			settings[strings.ToLower(strings.ReplaceAll(key, "_", "."))] = value
		}
	}
	return settings, nil
}

// WarnIgnored reports the settings that neither secure the connection nor are among those
// that the command uses.
func WarnIgnored(w io.Writer, source string, settings map[string]string, used []string) {
	protocol := strings.ToUpper(cmp.Or(settings["security.protocol"], "PLAINTEXT"))
	var unsupported, inactive []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		switch {
		case slices.Contains(used, key), javaconf.IsProviderKey(key), selectsStandardOAuth(key, settings[key]):
		case !slices.Contains(SecurityKeys, key):
			unsupported = append(unsupported, key)
		case strings.HasPrefix(key, "sasl.") && !strings.HasPrefix(protocol, "SASL_"),
			strings.HasPrefix(key, "ssl.") && !strings.HasSuffix(protocol, "SSL"):
			inactive = append(inactive, key)
		}
	}
	if len(unsupported) > 0 {
		fmt.Fprintf(w, "warning: %s: ignoring %s; check the spelling, or use this command's flags\n",
			source, strings.Join(unsupported, ", "))
	}
	if len(inactive) > 0 {
		fmt.Fprintf(w, "warning: %s: ignoring %s because security.protocol is %s\n", source, strings.Join(inactive, ", "), protocol)
	}
}

// selectsStandardOAuth reports whether a setting only tells another client to use
// sasl.oauthbearer.token.endpoint.url, which this one always does.
func selectsStandardOAuth(key, value string) bool {
	return key == "sasl.oauthbearer.method" && strings.EqualFold(value, "oidc") ||
		key == "sasl.login.callback.handler.class" && strings.HasSuffix(value, ".OAuthBearerLoginCallbackHandler")
}
