package kafkameta

import (
	"fmt"
	"strings"
	"testing"
)

func TestSettingsThatWillNotBeInForceAreReported(t *testing.T) {
	for _, c := range []struct{ typ, name, key, value, want string }{
		{"brokers", "1", "listener.name.external.max.connections", "5", "{false dynamic broker settings have no effect"},
		{"brokers", "1", "listener.name.external.ssl.keystore.location", "/a", "{true "},
		{"brokers", "1", "max.connections.per.ip.overrides", "example.org:5", "not an IP address"},
		{"brokers", "1", "num.io.threads", "16", "Go runtime"},
		{"brokers", "1", "max.connections.per.ip", "2", ""},
		{"brokers", "1", "log.cleaner.threads", "2", ""},
		{"brokers", "<default>", "unclean.leader.election.enable", "false", ""},
		{"topics", "t", "segment.ms", "0", "invalid"},
		{"topics", "t", "max.message.bytes", "2147483647", "limited"},
		{"topics", "t", "flush.messages", "1", ""},
		{"clients", "c", "producer_byte_rate", "1", ""},
	} {
		p := &parser{findings: findings{}}
		p.checkSetting(c.typ, c.name, c.key, c.value)
		if got := fmt.Sprint(p.findings); (len(p.findings) == 0) != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
