package state

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The audit log, or history, describes a changed resource (a subject, audit_subjects.go) by facts: named values that
// are read before and after the command. These functions return the facts of each kind of resource. Of a secret fact
// the history shows only that it changed, and a reader needs DescribeConfigs to see one that is a setting.

func numberFact[N ~int | ~int32 | ~int64 | ~uint32 | ~uint64](name string, n N) fact {
	return fact{name: name, value: strconv.FormatInt(int64(n), 10)}
}

func flagFact(name string, on bool) fact { return fact{name: name, value: strconv.FormatBool(on)} }

func appendIfSet(facts []fact, name, value string) []fact {
	if value == "" {
		return facts
	}
	return append(facts, fact{name: name, value: value})
}

// PartitionName is the name of a partition's value in the history.
func PartitionName(n int32) string { return "partition " + strconv.Itoa(int(n)) }

func (v *View) topicFacts(name string) []fact {
	t, ok := v.Topic(name)
	if !ok {
		return nil
	}
	facts := []fact{numberFact("partitions", t.Partitions)}
	if first, ok := v.Partition(name, 0); ok {
		facts = append(facts, numberFact("replication factor", len(first.Target())))
	}
	facts = appendIfSet(facts, "id", base64.RawURLEncoding.EncodeToString(t.ID[:]))
	facts = appendIfSet(facts, "mirror", t.Mirror)
	if restore, ok := v.TopicRestore(t.ID); ok {
		facts = append(facts, fact{name: "recovery point", value: restore.Point}, flagFact("skip corrupt", restore.SkipCorrupt))
	}
	return append(facts, v.settingFacts("topics", name, anyKey)...)
}

func targetReplicas(p *Partition) string {
	var brokers []string
	for _, b := range p.Target() {
		brokers = append(brokers, strconv.Itoa(int(b)))
	}
	return strings.Join(brokers, ",")
}

func leaderName(p *Partition) string {
	if p.Leader == id.NoBroker {
		return ""
	}
	return strconv.Itoa(int(p.Leader))
}

// leaderAndEpoch shows an unclean election that confirms the present leader, too.
func leaderAndEpoch(p *Partition) string {
	if p.Leader == id.NoBroker {
		return ""
	}
	return fmt.Sprintf("%d (epoch %d)", p.Leader, p.LeaderEpoch)
}

func reportedLoss(p *Partition) string {
	if p.Loss == nil {
		return ""
	}
	return fmt.Sprintf("lost offsets %d to %d", p.Loss.From, p.Loss.To-1)
}

func pendingRewind(p *Partition) string {
	if !p.RewindPending {
		return ""
	}
	return "rewinding"
}

func anyKey(string) bool { return true }

func isCredential(key string) bool { return strings.HasPrefix(key, "SCRAM-") }

// settingFacts returns the included entries of a configuration.
func (v *View) settingFacts(typ, name string, includes func(key string) bool) (facts []fact) {
	c, ok := v.Config(typ, name)
	if !ok {
		return nil
	}
	for _, kv := range c.Entries {
		if includes(kv.Name) {
			facts = append(facts, fact{name: kv.Name, value: kv.Value, setting: !isCredential(kv.Name), secret: maySecretBeIn(typ, kv)})
		}
	}
	return facts
}

// maySecretBeIn errs towards hiding, because a ZooKeeper client can store any key. It does not consult the
// definitions of settings, which differ between builds.
func maySecretBeIn(typ string, kv KV) bool {
	switch typ {
	case "users", "clients", UserClientConfigs, IPConfigs:
		_, err := strconv.ParseFloat(kv.Value, 64)
		isQuota := strings.HasSuffix(kv.Name, "_rate") || strings.HasSuffix(kv.Name, "_percentage")
		return err != nil || !isQuota
	}
	name := strings.ToLower(kv.Name)
	return strings.HasSuffix(name, "key") || strings.HasSuffix(name, "token") ||
		slices.ContainsFunc([]string{"password", "passphrase", "secret", "jaas", "credential", "user.info"}, func(word string) bool {
			return strings.Contains(name, word)
		})
}

func znodeFacts(path string, parse func(data []byte) []fact) func(*View) []fact {
	return func(v *View) []fact {
		z, ok := v.Znode(path)
		if !ok || len(z.Data) == 0 {
			return nil
		}
		return parse(z.Data)
	}
}

// unparsable stands for data of an unknown form, which may contain anything.
func unparsable(data []byte) []fact {
	return []fact{{name: "unparsable data", value: string(data), secret: true}}
}

// aclFacts has the permission type of each principal, operation and host.
func aclFacts(data []byte) (facts []fact) {
	var list struct {
		Version int
		ACLs    []struct{ Principal, PermissionType, Operation, Host string }
	}
	if json.Unmarshal(data, &list) != nil || list.Version != 1 {
		return unparsable(data)
	}
	permissions := map[string][]string{}
	for _, e := range list.ACLs {
		name := e.Principal + " " + e.Operation + " from " + e.Host
		if permissions[name] == nil {
			facts = append(facts, fact{name: name})
		}
		permissions[name] = append(permissions[name], e.PermissionType)
	}
	for i, f := range facts {
		slices.Sort(permissions[f.name])
		facts[i].value = strings.Join(slices.Compact(permissions[f.name]), ",")
	}
	return facts
}

// tokenFacts describes a delegation token, whose secret is derived and not stored.
func tokenFacts(data []byte) []fact {
	var token struct {
		Owner           string
		Renewers        []string
		ExpiryTimestamp int64
	}
	if json.Unmarshal(data, &token) != nil {
		return unparsable(data)
	}
	return appendIfSet([]fact{
		{name: "owner", value: token.Owner},
		{name: "expires", value: time.UnixMilli(token.ExpiryTimestamp).UTC().Format(time.RFC3339)},
	}, "renewers", strings.Join(token.Renewers, ","))
}

// offsetFacts returns a group's offsets in some partitions of a topic, on both sides if those are separate.
func (v *View) offsetFacts(group, topic string, partitions []int32) (facts []fact) {
	var topicID id.TopicID
	if t, ok := v.Topic(topic); ok {
		topicID = t.ID
	}
	separate := v.SidesSeparate(group)
	for _, n := range partitions {
		if o, ok := v.Offset(group, topic, n); ok {
			facts = append(facts, numberFact(PartitionName(n), o.Offset))
		}
		if p, ok := v.SharePartition(group, topicID, n); ok {
			facts = append(facts, numberFact(PartitionName(n), p.Start))
		}
		if separate {
			facts = v.appendZnodeOffset(facts, group, topic, n)
		}
	}
	return facts
}

func (v *View) appendZnodeOffset(facts []fact, group, topic string, partition int32) []fact {
	o, ok := v.ZooKeeperOffset(group, topic, partition)
	if !ok {
		return facts
	}
	return append(facts, numberFact(PartitionName(partition)+" in ZooKeeper", o.ForNonMembers().Offset))
}

func levelFacts(v *View) []fact { return []fact{numberFact("feature level", v.Level())} }

// mirrorFacts uses the names of the command line's flags.
func mirrorFacts(m *Mirror) (facts []fact) {
	for _, kv := range []KV{
		{"from", strings.Join(m.Servers, ",")}, {"zookeeper", m.ZooKeeper},
		{"topics", m.Topics}, {"exclude-topics", m.ExcludeTopics}, {"groups", m.Groups}, {"exclude-groups", m.ExcludeGroups},
	} {
		facts = appendIfSet(facts, kv.Name, kv.Value)
	}
	if m.Credentials != "" {
		facts = append(facts, fact{name: "credentials", value: string(m.Credentials), secret: true})
	}
	return append(facts,
		numberFact("rate-limit", m.BytesPerSecond), numberFact("replication-factor", m.ReplicationFactor),
		flagFact("acls", m.ACLs), flagFact("failback", m.Failback), flagFact("forward", m.Forward), flagFact("paused", m.Paused),
		flagFact("failing over", m.Failover != nil), flagFact("promoted", m.Finished))
}

// dismissedWrites rises when an operator dismisses late writes, and not when the mirror finds more.
func dismissedWrites(m *Mirror) []fact {
	var sum int64
	for _, t := range m.Watched.GetTopics() {
		for _, offset := range t.Accounted {
			sum += offset
		}
	}
	return []fact{numberFact("records accounted for at the source", sum)}
}

func backupFacts(v *View) []fact {
	b := v.meta.Backup
	facts := []fact{
		{name: "backup mode", value: strings.ToLower(strings.TrimPrefix(b.GetMode().String(), "BACKUP_"))},
		numberFact("backup generation", b.GetGeneration()),
	}
	for _, lost := range b.GetLostRecords() {
		facts = append(facts, fact{name: lost.Point, value: "kept for lost records"})
	}
	return facts
}
