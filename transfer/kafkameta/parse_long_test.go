package kafkameta

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestLongStringsBlockTheMigration(t *testing.T) {
	long := strings.Repeat("x", state.MaxText+1)
	for want, more := range map[string]znodes{
		"too long: /kafka/config/topics/events": {
			"/kafka/config/topics/events": `{"config":{"leader.replication.throttled.replicas":"` + strings.Repeat("0:1,", 9000) + `0:2"}}`},
		"too long: /kafka/config/users/xxx":    {"/kafka/config/users/" + long: `{"config":{"producer_byte_rate":"1"}}`},
		"too long: /kafka/kafka-acl/Topic/xxx": {"/kafka/kafka-acl/Topic/" + long: `{"version":1,"acls":[]}`},
	} {
		_, err := Build(sourceInput(t, sourceTree(more)))
		fails(t, err, want)
	}
}
