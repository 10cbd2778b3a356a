package failover

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// bulkRequests returns one request of each administrative API with an item for each name. They
// succeed in this order.
func bulkRequests(names []string, on int32) []kmsg.Request {
	create, grow, drop := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrCreatePartitionsRequest(), kmsg.NewPtrDeleteTopicsRequest()
	replace, increment := kmsg.NewPtrAlterConfigsRequest(), kmsg.NewPtrIncrementalAlterConfigsRequest()
	allow, revoke := kmsg.NewPtrCreateACLsRequest(), kmsg.NewPtrDeleteACLsRequest()
	quotas, users := kmsg.NewPtrAlterClientQuotasRequest(), kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, name := range names {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{on}}}})
		grow.Topics = append(grow.Topics, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: 2,
			Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{on}}}})
		drop.Topics = append(drop.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
		replace.Resources = append(replace.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("1000000")}}})
		increment.Resources = append(increment.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("2000000")}}})
		allow.Creations = append(allow.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name, Principal: "User:a", Host: "*",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow})
		revoke.Filters = append(revoke.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
		quotas.Entries = append(quotas.Entries, kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6}}})
		users.Upsertions = append(users.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: name, Mechanism: int8(kadm.ScramSha256), Iterations: 4096,
			Salt: []byte("salt"), SaltedPassword: []byte("password")})
	}
	return []kmsg.Request{create, grow, replace, increment, allow, revoke, quotas, users, drop}
}

func TestAdministrativeRequestsWaitOnceForASlowBroker(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true, Properties: map[string]string{
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}})
		client, controller := harness.Client(t, c.Brokers()), harness.Controller(t, c.Brokers())
		slow := controller%3 + 1
		c.Node(slow).Strike("sync=500ms")
		send := func(broker int, req kmsg.Request) {
			resp, err := client.Broker(broker).Request(t.Context(), req)
			if text := fmt.Sprintf("%+v", resp); err != nil || anyErrorCode.MatchString(text) {
				t.Fatalf("%s: %v: %.500s", kmsg.NameForKey(req.Key()), err, text)
			}
		}
		within := func(limit time.Duration, what string, do func()) {
			began := time.Now()
			if do(); time.Since(began) > limit {
				t.Errorf("%s took %v", what, time.Since(began))
			}
		}
		var names []string
		for i := range 200 {
			names = append(names, fmt.Sprint("t", i))
		}
		requests := bulkRequests(names, int32(controller))
		for _, req := range requests[:len(requests)-1] {
			within(2*time.Second, kmsg.NameForKey(req.Key()), func() { send(controller, req) })
		}
		for _, req := range requests[2 : len(requests)-1] {
			within(8*time.Second, kmsg.NameForKey(req.Key())+" on the slow broker", func() { send(slow, req) })
		}
		zooKeeper := fixture.DialZK(t, c.Node(controller).ZooKeeper)
		within(8*time.Second, "a ZooKeeper write for each topic", func() {
			for _, name := range names {
				if _, err := zooKeeper.Set("/config/topics/"+name, []byte(`{"version":1,"config":{"retention.ms":"3000000"}}`), -1); err != nil {
					t.Fatal(err)
				}
			}
		})
		within(2*time.Second, "DeleteTopics", func() { send(controller, requests[len(requests)-1]) })
	})
}

var anyErrorCode = regexp.MustCompile(`ErrorCode:[^0]`)
