package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting/settingtest"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var (
	ofTopic   = resourceKey{kmsg.ConfigResourceTypeTopic, "t"}
	ofGroup   = resourceKey{kmsg.ConfigResourceTypeGroupConfig, "g"}
	ofBroker  = resourceKey{kmsg.ConfigResourceTypeBroker, "1"}
	ofCluster = resourceKey{kmsg.ConfigResourceTypeBroker, ""}
)

// replaceConfig makes keys and values, in turn, the whole configuration of a resource.
func (f *fixture) replaceConfig(t *testing.T, of resourceKey, kv ...string) int16 {
	r := kmsg.AlterConfigsRequestResource{ResourceType: of.typ, ResourceName: of.name}
	for pair := range slices.Chunk(kv, 2) {
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	resp := f.handlers.alterConfigs(t.Context(), nil, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{r}})
	return resp.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
}

func (f *fixture) describedValue(t *testing.T, of resourceKey, key string) string {
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: of.typ, ResourceName: of.name, ConfigNames: []string{key}}}}
	configs := f.handlers.describeConfigs(t.Context(), &call{}, req).(*kmsg.DescribeConfigsResponse).Resources[0].Configs
	if len(configs) != 1 || configs[0].Value == nil {
		return "(none)"
	}
	return *configs[0].Value
}

// The extremes of each setting are either refused or described as set, at each level.
// TestTopicSettingsAreInForceAsSet in package partition checks that they are in force.
func TestSettingsAreDescribedAsSet(t *testing.T) {
	file := map[string]string{}
	f := start(t, func(c *Config) { c.Static = file })
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: state.MaxLevel}}})
	f.meta.mustApply(t, createT())
	for _, kind := range []struct {
		table setting.Table
		of    resourceKey
	}{{setting.Topics(), ofTopic}, {setting.Groups(), ofGroup}, {setting.Brokers(), ofBroker}} {
		for _, def := range kind.table {
			if !def.HasEffect() {
				continue
			}
			brokerKey := def.Broker
			if kind.of == ofBroker {
				brokerKey = def.Name
			}
			for _, value := range settingtest.Extremes(def) {
				check := func(level any) {
					if got := f.describedValue(t, kind.of, def.Name); got != value {
						t.Errorf("%s=%s at level %v is described as %s", def.Name, value, level, got)
					}
					if got, ok := f.shareValues()[def]; ok && fmt.Sprint(got) != value {
						t.Errorf("%s=%s at level %v: %v is in force", def.Name, value, level, got)
					}
				}
				if _, ok := setting.InFile()[brokerKey]; ok {
					file[brokerKey] = value
					check("file")
					clear(file)
				}
				for level, key := range map[resourceKey]string{ofBroker: brokerKey, ofCluster: brokerKey, kind.of: def.Name} {
					if key == "" {
						continue
					}
					owner, dynamic := setting.Dynamic(key)
					wrongLevel := level.typ == kmsg.ConfigResourceTypeBroker && (!dynamic || owner.ClusterWide && level == ofBroker)
					conflicts := strings.HasSuffix(key, ".heartbeat.interval.ms") && value != "1" || strings.HasSuffix(key, ".session.timeout.ms") && value == "1" ||
						def == setting.RemoteStorageEnable && value == "true" // there is no object storage
					if code := f.replaceConfig(t, level, key, value); (code != 0) != (wrongLevel || conflicts) {
						t.Errorf("%s=%s at level %v: error %d", key, value, level, code)
					} else if code == 0 {
						check(level)
					}
					f.replaceConfig(t, level)
				}
			}
		}
	}
}

// shareValues returns the settings that share partitions of group g act on.
func (f *fixture) shareValues() map[*setting.Definition]any {
	s := f.handlers.shareSettings("g")
	return map[*setting.Definition]any{
		setting.SharePartitionMaxRecordLocks: s.Locks, setting.ShareDeliveryCountLimit: s.Deliveries, setting.ShareRecordLockDurationMs: s.Lock.Milliseconds(),
		setting.ShareIsolationLevel:         map[partition.Isolation]string{partition.ReadCommitted: "read_committed", partition.ReadUncommitted: "read_uncommitted"}[s.Isolation],
		setting.ShareRenewAcknowledgeEnable: f.handlers.shareRenews("g"),
	}
}

// Znode writes and migrations store values that the APIs refuse.
func TestIgnoredValuesAreNotDescribedAsInForce(t *testing.T) {
	f := start(t, func(c *Config) { c.Static = map[string]string{"num.partitions": "3"} })
	f.meta.mustApply(t, createT())
	store := func(typ, name string, values map[string]string) {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1, Entries: protoEntries(values)}}})
	}
	store("topics", "t", map[string]string{"segment.ms": "0", "message.timestamp.difference.max.ms": "9"})
	store("brokers", "1", map[string]string{"log.roll.ms": "soon", "num.partitions": "9", "transactional.id.expiration.ms": "9", "unknown.name": "9"})
	store("brokers", state.AllBrokers, map[string]string{"log.roll.ms": "77", "log.cleaner.threads": "0"})
	for _, c := range []struct {
		of        resourceKey
		key, want string
	}{
		{ofTopic, "segment.ms", "77"}, {ofTopic, "message.timestamp.after.max.ms", "9"}, {ofBroker, "log.roll.ms", "77"}, {ofBroker, "num.partitions", "3"},
		{ofBroker, "transactional.id.expiration.ms", "604800000"}, {ofBroker, "log.cleaner.threads", "1"}, {ofCluster, "log.cleaner.threads", "(none)"},
		{ofBroker, "unknown.name", "9"}, // so that tools can remove it
	} {
		if got := f.describedValue(t, c.of, c.key); got != c.want {
			t.Errorf("%s of %v is described as %s, want %s", c.key, c.of, got, c.want)
		}
	}
}

func TestGroupTimeoutsAreCheckedAgainstTheFile(t *testing.T) {
	f := start(t, func(c *Config) {
		c.Static = map[string]string{"group.consumer.heartbeat.interval.ms": "5000", "group.consumer.session.timeout.ms": "90000"}
	})
	if code := f.replaceConfig(t, ofGroup, "consumer.session.timeout.ms", "3000"); code != kerr.InvalidConfig.Code {
		t.Errorf("a session timeout below the heartbeat interval: error %d", code)
	}
	if code := f.replaceConfig(t, ofGroup, "consumer.heartbeat.interval.ms", "50000"); code != 0 {
		t.Errorf("a heartbeat interval below the session timeout: error %d", code)
	}
}

func TestDebuggingReplicaMayFetchFromFollowers(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	topic, _ := f.meta.View().Topic("t")
	for _, version := range []int16{4, 14, 15} {
		for _, replica := range []int32{-1, debuggingReplica} {
			req := kmsg.NewPtrFetchRequest()
			req.Version, req.ReplicaID, req.ReplicaState.ID, req.MinBytes, req.MaxWaitMillis = version, replica, replica, 1, 1
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
			roundTrip[*kmsg.FetchResponse](c, req)
			f.parts.mu.Lock()
			got := f.parts.last
			f.parts.mu.Unlock()
			if got.Version != version || got.AnyReplica != (replica == debuggingReplica) {
				t.Errorf("v%d, replica %d: %+v", version, replica, got)
			}
		}
	}
}
