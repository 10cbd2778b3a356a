package connect

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// ReadSettings reads the properties of a Java or librdkafka client, and returns them under Java's keys.
func ReadSettings(name string, environ []string) (map[string]string, error) {
	set, err := ReadProperties(name, environ)
	if err != nil {
		return nil, err
	}
	providers := javaconf.ProvidersOf(set)
	for key, value := range set {
		if set[key], err = providers.ResolveDeclared(value); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	if ca := set["ssl.ca.location"]; ca != "" && ca != "probe" && set["ssl.truststore.location"] == "" {
		set["ssl.truststore.location"] = ca
	}
	for key, javaKey := range map[string]string{
		"ssl.key.location":         "ssl.keystore.key",
		"ssl.certificate.location": "ssl.keystore.certificate.chain",
	} {
		if set[key] != "" && set[javaKey] == "" && set["ssl.keystore.location"] == "" {
			pem, err := textfile.ReadPEM(set[key])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", key, err)
			}
			set[javaKey] = pem
		}
	}
	if !strings.HasPrefix(strings.ToUpper(set["security.protocol"]), "SASL_") {
		return set, nil
	}
	set["sasl.mechanism"] = cmp.Or(set["sasl.mechanism"], set["sasl.mechanisms"], "GSSAPI")
	system := javaconf.SystemProperties(os.Getenv("KAFKA_OPTS"))
	if file := system[javaconf.JAASProperty]; file != "" && set["sasl.jaas.config"] == "" && set["sasl.username"] == "" {
		jaas, err := javaconf.ReadJAASFor("KafkaClient", file, system)
		if err != nil {
			return nil, fmt.Errorf("KAFKA_OPTS: %w", err)
		}
		set["sasl.jaas.config"] = cmp.Or(jaas.Module("KafkaClient", set["sasl.mechanism"]), strings.Join(jaas["KafkaClient"], " "))
	}
	return set, nil
}

// ReferringKeys returns the security settings of a client file that refer to a config provider
// that the file does not declare.
func ReferringKeys(file string) (keys []string, err error) {
	set, err := ReadProperties(file, nil)
	for _, key := range SecurityKeys {
		if javaconf.ProvidersOf(set).HasUndeclared(set[key]) {
			keys = append(keys, key)
		}
	}
	return keys, err
}
