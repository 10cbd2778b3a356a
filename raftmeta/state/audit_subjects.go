package state

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file tells the audit log what each administrative command may change. A subject is such a resource, with the
// name of the action and a function that reads the resource's facts, or named properties, from a View.
// audit_record.go calls that before and after the command, and records the differences. The records are replicated
// state, so a change of the subjects, the facts (audit_facts.go) or their wording needs a feature level.

// subjects returns what c may change, or nil if c is no administrative change. TestEveryCommandIsAuditedOrExempt
// fails for a command that has neither a case here nor a reason to be exempt.
func (v *View) subjects(c *statepb.Command, session int64) []subject {
	switch b := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		return v.znodeWriteSubjects(b.CreateZnode.Path, b.CreateZnode.Data, session)
	case *statepb.Command_SetZnode:
		return v.znodeWriteSubjects(b.SetZnode.Path, b.SetZnode.Data, session)
	case *statepb.Command_DeleteZnode:
		return znodeDeletionSubjects(b.DeleteZnode.Path)
	case *statepb.Command_SetConfig:
		return configSubjects(b.SetConfig.Type, b.SetConfig.Name)

	case *statepb.Command_CreateTopic:
		if InternalTopic(b.CreateTopic.Name) { // a broker creates it when a client first needs it
			return nil
		}
		return topicSubject("create topic", b.CreateTopic.Name)
	case *statepb.Command_DeleteTopic:
		return topicSubject("delete topic", b.DeleteTopic.Name)
	case *statepb.Command_UndeleteTopic:
		if d := v.deletedTopic(b.UndeleteTopic.TopicId); d != nil {
			return topicSubject("undelete topic", d.Topic.Name)
		}
	case *statepb.Command_CreatePartitions:
		return topicSubject("add partitions", b.CreatePartitions.Name)
	case *statepb.Command_ReassignPartitions:
		return partitionSubjects(v, "reassign partitions", b.ReassignPartitions.Reassignments, targetReplicas)
	case *statepb.Command_ElectLeaders:
		return v.electionSubjects(b.ElectLeaders.Elections)
	case *statepb.Command_AcceptLoss:
		return partitionSubjects(v, "accept loss", []*statepb.AcceptLoss{b.AcceptLoss}, reportedLoss)
	case *statepb.Command_SetRetentionRatio:
		if t, ok := v.names.get(string(b.SetRetentionRatio.TopicId)); ok {
			return configSubjects("topics", t.Name)
		}

	case *statepb.Command_CommitOffsets: // only a reset has an author
		return commitSubjects("reset offsets", b.CommitOffsets.Group, b.CommitOffsets.Items)
	case *statepb.Command_ResetOffsets:
		return commitSubjects("reset running group", b.ResetOffsets.Group, b.ResetOffsets.Items)
	case *statepb.Command_DeleteOffsets:
		if len(b.DeleteOffsets.Items) == 0 {
			return v.groupSubjects("delete offsets", b.DeleteOffsets.Group)
		}
		return commitSubjects("delete offsets", b.DeleteOffsets.Group, b.DeleteOffsets.Items)
	case *statepb.Command_SetShareOffsets:
		return v.shareSubjects(b.SetShareOffsets)
	case *statepb.Command_DeleteGroup:
		return v.groupSubjects("delete group", b.DeleteGroup.Group)
	case *statepb.Command_EndTransaction: // only an operator's abort has an author
		return transactionSubject("abort transaction", b.EndTransaction.Id)
	case *statepb.Command_ForgetTransactionalIds:
		var all []subject
		for _, forgotten := range b.ForgetTransactionalIds.Ids {
			all = append(all, transactionSubject("delete transactional ID", forgotten.Id)...)
		}
		return all

	case *statepb.Command_UnregisterBroker:
		return brokerSubject(id.BrokerID(b.UnregisterBroker.Broker))
	case *statepb.Command_RaiseLevel:
		return []subject{{action: "raise feature level", resourceType: AuditCluster, facts: levelFacts}}
	}
	return v.transferSubjects(c)
}

// transferSubjects is subjects for mirrors and backups. Their periodic work has no author.
func (v *View) transferSubjects(c *statepb.Command) (all []subject) {
	switch b := c.GetBody().(type) {
	case *statepb.Command_PutMirror:
		if b.PutMirror.Version == 0 {
			return mirrorSubject("create mirror", b.PutMirror.Name, mirrorFacts)
		}
		return mirrorSubject("alter mirror", b.PutMirror.Name, mirrorFacts)
	case *statepb.Command_DeleteMirror:
		return mirrorSubject("delete mirror", b.DeleteMirror.Name, mirrorFacts)
	case *statepb.Command_SetMirrorCheckpoint:
		return mirrorSubject("fail over", b.SetMirrorCheckpoint.Mirror, mirrorFacts)
	case *statepb.Command_UpdateWatchedTopics:
		return mirrorSubject("forget late writes", b.UpdateWatchedTopics.Mirror, dismissedWrites)
	case *statepb.Command_MirrorTopic:
		return topicSubject("mirror topic", b.MirrorTopic.GetTopic().GetName())
	case *statepb.Command_MirrorOffsets:
		return commitSubjects("copy offsets", b.MirrorOffsets.Group, b.MirrorOffsets.Items)
	case *statepb.Command_PromoteTopics:
		all = mirrorSubject("promote", b.PromoteTopics.Mirror, mirrorFacts)
		for _, promoted := range b.PromoteTopics.Topics {
			all = append(all, v.topicSubjectByID("promote", promoted.TopicId)...)
		}
	case *statepb.Command_RequestRewind:
		var partitions []*statepb.Reassignment // as pairs of topic and partition
		for _, t := range b.RequestRewind.Partitions {
			for _, n := range t.Partitions {
				partitions = append(partitions, &statepb.Reassignment{TopicId: t.TopicId, Partition: n})
			}
		}
		return partitionSubjects(v, "resync", partitions, pendingRewind)

	case *statepb.Command_RestoreBackup:
		return restoreSubjects(b.RestoreBackup)
	case *statepb.Command_AllowRestoreGaps:
		for _, topicID := range b.AllowRestoreGaps.TopicIds {
			all = append(all, v.topicSubjectByID("restore", topicID)...)
		}
	case *statepb.Command_SetBackupState:
		return []subject{{action: "alter backup", resourceType: AuditCluster, facts: backupFacts}}
	}
	return all
}

func topicSubject(action, name string) []subject {
	return []subject{{action: action, resourceType: AuditTopic, resource: name, facts: func(v *View) []fact { return v.topicFacts(name) }}}
}

func (v *View) topicSubjectByID(action string, topicID []byte) []subject {
	if t, ok := v.names.get(string(topicID)); ok {
		return topicSubject(action, t.Name)
	}
	return nil
}

// restoreSubjects makes one entry of a cluster's restore, however many topics that has.
func restoreSubjects(c *statepb.RestoreBackup) (all []subject) {
	if !c.Cluster {
		for _, t := range c.Topics {
			all = append(all, topicSubject("restore", t.Name)...)
		}
		return all
	}
	return []subject{{action: "restore", resourceType: AuditCluster, facts: func(v *View) []fact {
		facts := append(backupFacts(v), numberFact("topics", v.topics.size()))
		if v.topics.size() > 0 { // a restore needs a cluster without topics
			facts = append(facts, fact{name: "recovery point", value: c.Point})
		}
		return facts
	}}}
}

// partitionItem is the part of a command that concerns one partition.
type partitionItem interface {
	GetTopicId() []byte
	GetPartition() int32
}

// partitionSubjects returns a subject for each topic, with a fact for each of its partitions for which describe
// returns a text.
func partitionSubjects[T partitionItem](v *View, action string, items []T, describe func(*Partition) string) (all []subject) {
	byTopic := map[string][]int32{}
	for _, it := range items {
		if t, ok := v.names.get(string(it.GetTopicId())); ok {
			byTopic[t.Name] = append(byTopic[t.Name], it.GetPartition())
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[topic])
		all = append(all, subject{action: action, resourceType: AuditTopic, resource: topic, facts: func(v *View) (facts []fact) {
			for _, n := range byTopic[topic] {
				if p, ok := v.Partition(topic, n); ok {
					facts = appendIfSet(facts, PartitionName(n), describe(p))
				}
			}
			return facts
		}})
	}
	return all
}

func (v *View) electionSubjects(elections []*statepb.Election) []subject {
	if slices.ContainsFunc(elections, (*statepb.Election).GetUnclean) {
		return partitionSubjects(v, "elect unclean leaders", elections, leaderAndEpoch)
	}
	return partitionSubjects(v, "elect leaders", elections, leaderName)
}

// configSubjects separates a user's credentials from its quotas, although one configuration has both.
func configSubjects(typ, name string) []subject {
	of := func(action, resourceType, resource string, includes func(key string) bool) subject {
		return subject{action: action, resourceType: resourceType, resource: resource, facts: func(v *View) []fact {
			return v.settingFacts(typ, name, includes)
		}}
	}
	isQuota := func(key string) bool { return !isCredential(key) }
	quota := func(entity string) subject { return of("alter quotas", AuditQuota, entity, isQuota) }
	settings := func(resourceType, resource string) []subject {
		return []subject{of("alter settings", resourceType, resource, anyKey)}
	}
	switch typ {
	case "topics":
		return settings(AuditTopic, name)
	case GroupConfigs:
		return settings(AuditGroup, name)
	case "brokers":
		return settings(AuditBroker, name)
	case "users":
		return []subject{of("alter credentials", AuditUser, entityName(name), isCredential), quota("user=" + entityName(name))}
	case "clients":
		return []subject{quota("client-id=" + entityName(name))}
	case UserClientConfigs:
		user, client, _ := strings.Cut(name, "/")
		return []subject{quota("user=" + entityName(user) + ",client-id=" + entityName(client))}
	case IPConfigs:
		return []subject{quota("ip=" + entityName(name))}
	}
	return settings(AuditCluster, typ+"/"+name)
}

// entityName is the inverse of ConfigName.
func entityName(escaped string) string {
	if name, err := url.PathUnescape(escaped); err == nil {
		return name
	}
	return escaped
}

// securitySubjects returns the ACL or delegation token that a znode holds, if any.
func securitySubjects(path string) []subject {
	if token, ok := strings.CutPrefix(path, tokensDir); ok {
		return []subject{{action: "alter token", resourceType: AuditToken, resource: token, facts: znodeFacts(path, tokenFacts)}}
	}
	if HoldsACLs(path) {
		return []subject{{action: "alter ACLs", resourceType: AuditACL, resource: aclResource(path), facts: znodeFacts(path, aclFacts)}}
	}
	return nil
}

// aclResource names the pattern whose ACLs are at path, as in "Topic:orders" or "prefixed Topic:ord".
func aclResource(path string) string {
	path, escaped := strings.CutPrefix(path, "/kafka-acl-extended/escaped")
	rest, prefixed := strings.CutPrefix(path, "/kafka-acl-extended/prefixed/")
	typ, name, _ := strings.Cut(strings.TrimPrefix(rest, "/kafka-acl/"), "/")
	if escaped {
		name = entityName(name)
	}
	if prefixed {
		typ = "prefixed " + typ
	}
	return typ + ":" + name
}

func (v *View) znodeWriteSubjects(path string, data []byte, session int64) []subject {
	if !strings.HasPrefix(path, groupsDir) {
		return securitySubjects(path)
	}
	p := ParsePath(path)
	if p.Kind != PathOffset {
		return nil
	}
	if _, isMember := v.memberOf(session, p.Group); isMember {
		return nil
	}
	to, err := strconv.ParseInt(string(data), 10, 64)
	if err != nil || !v.LooksLikeReset(statepb.OffsetOrigin_ORIGIN_ZNODE, p.Group, p.Topic, p.Partition, id.Offset(to)) {
		return nil
	}
	return offsetZnodeSubject("reset offsets", p)
}

func znodeDeletionSubjects(path string) []subject {
	if !strings.HasPrefix(path, groupsDir) {
		return securitySubjects(path)
	}
	if p := ParsePath(path); p.Kind == PathOffset {
		return offsetZnodeSubject("delete offsets", p)
	}
	return nil
}

func offsetZnodeSubject(action string, p Path) []subject {
	group, topic, partition := p.Group, p.Topic, p.Partition
	return []subject{{action: action, resourceType: AuditGroup, resource: group, topic: topic, facts: func(v *View) []fact {
		return v.appendZnodeOffset(nil, group, topic, partition)
	}}}
}

// offsetSubjects returns a subject for each topic, because a reader may be allowed to describe only some of them.
func offsetSubjects(action, group string, byTopic map[string][]int32) (all []subject) {
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[topic])
		all = append(all, subject{action: action, resourceType: AuditGroup, resource: group, topic: topic, facts: func(v *View) []fact {
			return v.offsetFacts(group, topic, byTopic[topic])
		}})
	}
	return all
}

func commitSubjects(action, group string, items []*statepb.OffsetItem) []subject {
	byTopic := map[string][]int32{}
	for _, it := range items {
		byTopic[it.Topic] = append(byTopic[it.Topic], it.Partition)
	}
	return offsetSubjects(action, group, byTopic)
}

func (v *View) shareSubjects(c *statepb.SetShareOffsets) []subject {
	reset, forgotten := map[string][]int32{}, map[string][]int32{}
	for _, o := range c.Offsets {
		reset[o.Topic] = append(reset[o.Topic], o.Partition)
	}
	for _, topic := range c.Forget {
		if t, ok := v.Topic(topic); ok {
			forgotten[topic] = AllPartitions(t.Partitions)
		}
	}
	return append(offsetSubjects("reset offsets", c.Group, reset), offsetSubjects("delete offsets", c.Group, forgotten)...)
}

// groupSubjects returns all offsets of a group, or the group itself if it has none.
func (v *View) groupSubjects(action, group string) []subject {
	byTopic := map[string][]int32{}
	add := func(p Position) { byTopic[p.Topic] = append(byTopic[p.Topic], p.Partition) }
	v.Positions(group, add)
	v.SeparatePositions(group, add)
	if len(byTopic) > 0 {
		return offsetSubjects(action, group, byTopic)
	}
	return []subject{{action: action, resourceType: AuditGroup, resource: group, facts: func(v *View) []fact {
		_, exists := v.Group(group)
		return []fact{flagFact("exists", exists)}
	}}}
}

func transactionSubject(action, name string) []subject {
	return []subject{{action: action, resourceType: AuditTransaction, resource: name, facts: func(v *View) []fact {
		t, ok := v.Transaction(name)
		if !ok {
			return nil
		}
		return []fact{flagFact("open", t.Phase == Ongoing)}
	}}}
}

func brokerSubject(broker id.BrokerID) []subject {
	return []subject{{action: "unregister broker", resourceType: AuditBroker, resource: strconv.Itoa(int(broker)), facts: func(v *View) []fact {
		b, ok := v.Broker(broker)
		return []fact{flagFact("registered", ok && b.Liveness != Unregistered)}
	}}}
}

func mirrorSubject(action, name string, facts func(*Mirror) []fact) []subject {
	return []subject{{action: action, resourceType: AuditMirror, resource: name, facts: func(v *View) []fact {
		if m, ok := v.Mirror(name); ok {
			return facts(m)
		}
		return nil
	}}}
}
