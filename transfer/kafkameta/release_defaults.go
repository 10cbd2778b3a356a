package kafkameta

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
)

// SessionTimeoutKey takes the place of Kafka's zookeeper.session.timeout.ms. It is not among KeptDefaults,
// because its value depends on ZooKeeper, and an adoption stores it.
const SessionTimeoutKey = kafkadefaults.SessionTimeoutKey

// SessionTimeoutMs returns the default of zookeeper.session.timeout.ms, which KIP-537 raised.
func (r Release) SessionTimeoutMs() int32 {
	if r.Before("2.5") {
		return 6000
	}
	return 18_000
}

// Defaults returns the settings of a cluster that was adopted from the release with an empty configuration.
func (r Release) Defaults() map[string]string {
	values := map[string]string{SessionTimeoutKey: fmt.Sprint(r.SessionTimeoutMs())}
	for _, d := range KeptDefaults(r, nil) {
		values[d.Key] = d.Value
	}
	return values
}
