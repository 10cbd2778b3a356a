package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MaxPartitions is the maximum number of partitions in a topic.
const MaxPartitions = 100_000

const maxTopicName = 249

// ValidTopicName reports why Kafka would refuse a topic name
// (org.apache.kafka.common.internals.Topic), or "".
func ValidTopicName(name string) string {
	switch {
	case name == "":
		return "topic name is empty"
	case name == "." || name == "..":
		return "topic name cannot be . or .."
	case len(name) > maxTopicName:
		return "topic name is longer than 249 characters"
	}
	for _, r := range name {
		if !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", r) {
			return "topic name may hold only ASCII letters, digits, '.', '_' and '-'"
		}
	}
	return ""
}

// OffsetsTopic is the topic that shows committed offsets and classic groups to readers of Kafka's
// own topic of that name.
const OffsetsTopic = "__consumer_offsets"

// InternalTopic reports whether a topic is written by the cluster alone.
func InternalTopic(name string) bool { return name == OffsetsTopic }

// HasZnodes reports whether a topic of that name appears in /brokers/topics. Internal topics do
// from Release02Level on.
func (v *View) HasZnodes(topic string) bool { return hasZnodes(topic, v.meta.Level) }

func hasZnodes(topic string, level uint32) bool {
	return level >= Release02Level || !InternalTopic(topic)
}

func (s *State) createTopic(c *statepb.CreateTopic) *statepb.Result {
	if why := ValidTopicName(c.Name); why != "" {
		return s.refuse(statepb.Code_INVALID, "%s", why)
	}
	if len(c.TopicId) != 16 || len(c.Assignments) == 0 || len(c.Assignments) > MaxPartitions {
		return s.refuse(statepb.Code_INVALID, "a topic needs an id of 16 bytes and 1 to %d partitions", MaxPartitions)
	}
	if _, ok := s.topics.get(c.Name); ok {
		return s.refuse(statepb.Code_TOPIC_EXISTS, "topic %s exists", c.Name)
	}
	if r := s.checkAssignments(c.Assignments); r != nil {
		return r
	}
	if r := s.checkTotal(c.Name, len(c.Assignments), c.Most); r != nil {
		return r
	}
	t := &Topic{Name: c.Name, ID: id.TopicID(c.TopicId)}
	if _, ok := s.names.get(string(t.ID[:])); ok || s.deletedTopic(c.TopicId) != nil {
		return s.refuse(statepb.Code_INVALID, "topic id %s is in use", t.ID)
	}
	s.finishPurge(c.Name)
	if !c.KeepConfig || !s.hasConfig("topics", c.Name) {
		s.writeConfig("topics", c.Name, c.Configs, true)
	}
	zx := s.zxid()
	t.Stat = s.newStat(zx, 0)
	t.Stat.Creates, t.Stat.Children, t.Stat.Pzxid = 1, 1, zx
	s.addPartitions(t, c.Assignments, zx)
	if hasZnodes(t.Name, s.meta.Level) {
		s.bumpParent("/brokers/topics", 1, zx)
	}
	s.changed(Change{Kind: TopicCreated, ZXID: zx, Topic: t.Name, TopicID: t.ID})
	return &statepb.Result{Zxid: int64(zx), Stat: t.Stat.toProto(0)}
}

// checkTotal keeps the cluster within the number of partitions that the proposing broker's
// configuration allows.
func (s *State) checkTotal(topic string, more int, most int32) *statepb.Result {
	if most == 0 || s.total+more <= int(most) {
		return nil
	}
	return s.refuse(statepb.Code_TOO_MANY_PARTITIONS, "topic %s cannot get %d partitions: the cluster has %d, and max.partitions is %d; "+
		"delete topics, or raise max.partitions on the brokers", topic, more, s.total, most)
}

func (s *State) checkAssignments(as []*statepb.Assignment) *statepb.Result {
	for p, a := range as {
		if len(a.Replicas) == 0 {
			return s.refuse(statepb.Code_INVALID, "partition %d (of those given) has no replicas", p)
		}
		for i, b := range a.Replicas {
			if row, ok := s.brokers.get(keyU32(uint32(b))); !ok {
				return s.refuse(statepb.Code_UNKNOWN_BROKER, "broker %d is not registered", b)
			} else if row.ControllerOnly {
				return s.refuse(statepb.Code_UNKNOWN_BROKER, "node %d has process.roles=controller and cannot hold replicas", b)
			}
			if slices.Contains(a.Replicas[:i], b) {
				return s.refuse(statepb.Code_INVALID, "broker %d twice in one partition", b)
			}
		}
	}
	return nil
}

// addPartitions appends partitions to a topic's chunks and puts the topic's row.
func (s *State) addPartitions(t *Topic, as []*statepb.Assignment, zx id.ZXID) {
	recovered := s.recoveredEpoch(t)
	for _, a := range as {
		p := &Partition{ControllerEpoch: s.meta.ControllerEpoch, Leader: id.NoBroker, Czxid: zx, Mzxid: zx, Ctime: s.wallMs, Mtime: s.wallMs}
		p.LeaderEpoch, p.UncleanEpoch, p.Unsure = recovered, recovered, recovered > 0
		for _, r := range a.Replicas {
			b := id.BrokerID(r)
			p.Replicas = append(p.Replicas, b)
			if s.liveBroker(b) {
				p.ISR = append(p.ISR, b)
				if p.Leader == id.NoBroker {
					p.Leader = b
				}
			}
		}
		if len(p.ISR) == 0 {
			p.ISR = p.Replicas // the log is empty, so any replica may lead
		}
		key := partitionsKey(t.Name, t.Partitions)
		c := &partitions{}
		if old, ok := s.partitions.get(key); ok {
			c.rows = slices.Clone(old.rows)
		}
		c.rows = append(c.rows, p)
		s.partitions.put(key, c)
		t.Partitions++
		s.total++
	}
	t.Pzxid = zx
	s.topics.put(t.Name, t)
	s.names.put(string(t.ID[:]), t)
}

func (s *State) deleteTopic(c *statepb.DeleteTopic) *statepb.Result {
	t, ok := s.topics.get(c.Name)
	if !ok || len(c.TopicId) > 0 && string(c.TopicId) != string(t.ID[:]) {
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s does not exist", c.Name)
	}
	return s.removeTopic(t, s.deleteDelayMs(t.Name, c.DefaultDelayMs))
}

// removeTopic deletes a topic, which remains restorable for delayMs.
func (s *State) removeTopic(t *Topic, delayMs int64) *statepb.Result {
	s.keepRestorable(t, delayMs)
	zx := s.zxid()
	keys, chunks := s.partitions.collect(keyName(t.Name))
	for i, k := range keys {
		for _, p := range chunks[i].rows {
			s.countReassigned(p.Reassigned(), false, zx)
		}
		s.partitions.del(k)
	}
	s.topics.del(t.Name)
	s.names.del(string(t.ID[:]))
	s.dropMarkers(t.ID)
	s.dropTopicDirs(t.ID)
	s.total -= int(t.Partitions)
	s.rememberDeleted(t.ID, zx)
	if hasZnodes(t.Name, s.meta.Level) {
		s.bumpParent("/brokers/topics", -1, zx)
	}
	s.changed(Change{Kind: TopicDeleted, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: t.Partitions})
	s.removeConfig("topics", t.Name, zx)
	groups := s.groupsOf(t.Name, t.ID)
	s.dropTopicOffsets(t.Name, groups, zx)
	for _, g := range groups {
		if g.Share {
			s.dropShares(g.Name, t.ID)
		}
	}
	return &statepb.Result{Zxid: int64(zx)}
}

// rememberDeleted keeps a tombstone for offline brokers, which may catch up from a snapshot.
func (s *State) rememberDeleted(t id.TopicID, zx id.ZXID) {
	if s.meta.Level < DeletedLevel {
		return
	}
	s.deleted.put(keyU64(uint64(zx))+string(t[:]), &marker{})
	if s.deleted.size() > maxDeleted {
		oldest, _, _ := firstRow(s.deleted.rows)
		s.deleted.del(oldest)
	}
}

func (s *State) createPartitions(c *statepb.CreatePartitions) *statepb.Result {
	old, ok := s.topics.get(c.Name)
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s does not exist", c.Name)
	}
	if old.Mirror != c.Mirror {
		return s.refuse(statepb.Code_TOPIC_MIRRORED, "%s", old.ReadOnlyReason())
	}
	if old.Partitions != c.From {
		return s.refuse(statepb.Code_STALE, "topic %s has %d partitions, not %d", c.Name, old.Partitions, c.From)
	}
	if c.NextVersion != 0 && c.NextVersion != old.Stat.Version+1 {
		return s.refuse(statepb.Code_STALE, "the znode of topic %s is at version %d", c.Name, old.Stat.Version)
	}
	if len(c.Assignments) == 0 || int(old.Partitions)+len(c.Assignments) > MaxPartitions {
		return s.refuse(statepb.Code_INVALID, "topic %s with %d partitions cannot get %d more", c.Name, old.Partitions, len(c.Assignments))
	}
	if r := s.checkAssignments(c.Assignments); r != nil {
		return r
	}
	if r := s.checkTotal(c.Name, len(c.Assignments), c.Most); r != nil {
		return r
	}
	zx := s.zxid()
	t := *old
	t.Stat.Version++
	t.Stat.Mzxid, t.Stat.Mtime = zx, s.wallMs
	s.addPartitions(&t, c.Assignments, zx)
	s.changed(Change{Kind: TopicGrown, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: old.Partitions})
	return &statepb.Result{Zxid: int64(zx), Value: int64(t.Partitions), Stat: t.Stat.toProto(0)}
}

func (s *State) partition(topic string, p int32) (*Partition, bool) {
	return partitionIn(s.partitions.rows, topic, p)
}

// putPartition replaces a partition's row: its epoch and its state znode's version go up by one.
func (s *State) putPartition(t *Topic, n int32, p *Partition, zx id.ZXID) {
	p.Epoch++
	if (p.Unclean || p.Unsure) && s.meta.Level >= Release03Level {
		p.UncleanEpoch = p.LeaderEpoch
	}
	p.Mzxid, p.Mtime, p.ControllerEpoch = zx, s.wallMs, s.meta.ControllerEpoch
	key := partitionsKey(t.Name, n)
	old, _ := s.partitions.get(key)
	c := &partitions{rows: slices.Clone(old.rows)}
	was := c.rows[n%partitionChunk].Reassigned()
	c.rows[n%partitionChunk] = p
	s.partitions.put(key, c)
	s.countReassigned(was, p.Reassigned(), zx)
	s.changed(Change{Kind: PartitionChanged, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: n})
}

// alterPartition is a leader's change of its ISR, compare-and-set on both epochs (KIP-497); stale
// members are refused by their broker epoch (KIP-903).
func (s *State) alterPartition(c *statepb.AlterPartition) *statepb.Result {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	b, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(b.Epoch) != c.BrokerEpoch || b.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.BrokerEpoch)
	}
	//plant:replaced-isr skip if old.Leader != b.ID
	if old.Leader != b.ID || int32(old.LeaderEpoch) != c.LeaderEpoch || int32(old.Epoch) != c.PartitionEpoch {
		r := s.refuse(statepb.Code_STALE, "%s-%d: leader %d epoch %d, partition epoch %d", t.Name, c.Partition, old.Leader, old.LeaderEpoch, old.Epoch)
		r.Epoch = uint64(old.Epoch)
		return r
	}
	p := *old
	var isr []id.BrokerID
	for i, m := range c.Isr {
		member := id.BrokerID(m)
		row, ok := s.brokers.get(keyU32(uint32(m)))
		switch {
		case !slices.Contains(p.Replicas, member) || slices.Contains(isr, member):
			return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is no replica, or twice in the ISR", t.Name, c.Partition, m)
		//plant:former-incarnation condition !ok || row.Liveness != Live
		case !ok || row.Liveness != Live || i < len(c.IsrEpochs) && c.IsrEpochs[i] != 0 && c.IsrEpochs[i] != uint64(row.Epoch):
			return s.refuse(statepb.Code_FENCED, "%s-%d: broker %d is not live at the epoch given", t.Name, c.Partition, m)
		}
		isr = append(isr, member)
	}
	if !slices.Contains(isr, p.Leader) {
		return s.refuse(statepb.Code_INVALID, "%s-%d: the ISR lacks its leader", t.Name, c.Partition)
	}
	if c.Waited {
		p.GraceNeeded = false
	}
	if c.Begun {
		p.Unclean, p.Unsure, p.MetadataLost = false, false, false
	}
	if s.changeISR(t.Name, &p, isr); c.Alone {
		p.clearEligible()
	}
	zx := s.zxid()
	s.putPartition(t, c.Partition, &p, zx)
	return &statepb.Result{Zxid: int64(zx), Epoch: uint64(p.Epoch)}
}

// electLeaders applies the controller's decisions, each on the partition epoch that it was decided on.
func (s *State) electLeaders(c *statepb.ElectLeaders) *statepb.Result {
	res := &statepb.Result{}
	for _, e := range c.Elections {
		res.Parts = append(res.Parts, s.electLeader(e))
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

func (s *State) electLeader(e *statepb.Election) *statepb.Result {
	t, old, r := s.partitionByID(e.TopicId, e.Partition)
	if r != nil {
		return r
	}
	switch {
	case int32(old.Epoch) != e.PartitionEpoch:
		return s.refuse(statepb.Code_STALE, "%s-%d is at partition epoch %d, not %d", t.Name, e.Partition, old.Epoch, e.PartitionEpoch)
	case e.Unclean && (!slices.Contains(old.Replicas, id.BrokerID(e.Leader)) || !s.liveBroker(id.BrokerID(e.Leader))):
		return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is no live replica", t.Name, e.Partition, e.Leader)
	case e.Leader >= 0 && !e.Unclean && (!old.HasCommitted(id.BrokerID(e.Leader)) || !s.liveBroker(id.BrokerID(e.Leader))):
		return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is not live in the ISR", t.Name, e.Partition, e.Leader)
	}
	p := *old
	if len(e.Isr) > 0 {
		p.ISR = nil
		for _, m := range e.Isr {
			p.ISR = append(p.ISR, id.BrokerID(m))
		}
		p.Eligible = without(p.Eligible, p.ISR) // replicas dropped here have bad disks and are not eligible
	}
	if e.Unclean {
		p.Unsure, p.MetadataLost = false, false // stop waiting for offline replicas
		if p.clearEligible(); !slices.Contains(p.ISR, id.BrokerID(e.Leader)) {
			p.ISR = []id.BrokerID{id.BrokerID(e.Leader)}
		}
	}
	s.setLeader(&p, id.BrokerID(e.Leader), e.Resigned)
	p.Unclean = p.Unclean || e.Unclean
	s.putPartition(t, e.Partition, &p, s.zxid())
	return &statepb.Result{Epoch: uint64(p.Epoch)}
}

// setLeader starts a new leader epoch. resigned means that the previous leader has certainly
// stopped serving. Its own predecessors may not have, so GraceNeeded stays set until a leader
// reports that it has waited out their leases.
func (s *State) setLeader(p *Partition, to id.BrokerID, resigned bool) {
	//plant:grace-forgotten p.GraceNeeded = false
	if p.Leader != id.NoBroker && !resigned {
		p.GraceNeeded = true
	}
	p.promote(to)
	p.Leader, p.Unclean = to, p.Unclean && s.meta.Level >= BegunLevel
	p.LeaderEpoch++
}

// failOverBroker removes a broker from all ISRs and moves its leaderships to the first live ISR
// member, or else to an eligible replica. The last ISR member stays until an eligible one leads.
//
// returned means that the broker restarted with its logs intact. It then stays in the ISRs, since
// all brokers may be restarting and the new leaders may be dead too. It leads again, in a new
// epoch, where no other ISR member can.
func (s *State) failOverBroker(gone id.BrokerID, zx id.ZXID, proven, returned bool) {
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		in := slices.Contains(old.ISR, gone)
		leaves := in && len(old.ISR) > 1 && !returned
		if !leaves && old.Leader != gone {
			return
		}
		p := *old
		if leaves {
			s.changeISR(t.Name, &p, without(p.ISR, []id.BrokerID{gone}))
		}
		if p.Leader == gone {
			s.setLeader(&p, s.nextLeader(&p, gone, !returned), proven)
		}
		s.putPartition(t, n, &p, zx)
	})
}

func (s *State) nextLeader(p *Partition, not id.BrokerID, eligible bool) id.BrokerID {
	may := func(b id.BrokerID) bool { return b != not && s.liveBroker(b) }
	for _, b := range p.Replicas {
		//plant:unclean condition may(b)
		if slices.Contains(p.ISR, b) && may(b) {
			return b
		}
	}
	if i := slices.IndexFunc(p.Eligible, may); eligible && i >= 0 {
		return p.Eligible[i]
	}
	return id.NoBroker
}

// electReturned makes a newly registered broker the leader of the leaderless partitions whose
// committed records it has. alone clears their eligible replicas, so that it can expose its whole
// log at once instead of proposing a command for each of possibly thousands of partitions.
func (s *State) electReturned(b id.BrokerID, zx id.ZXID, alone bool) {
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		if old.Leader == id.NoBroker && old.HasCommitted(b) {
			p := *old
			if s.setLeader(&p, b, true); alone && len(p.ISR) == 1 {
				p.clearEligible()
			}
			s.putPartition(t, n, &p, zx)
		}
	})
}

func (s *State) eachPartition(fn func(*Topic, int32, *Partition)) {
	_, topics := s.topics.collect("")
	for _, t := range topics {
		for n := int32(0); n < t.Partitions; n++ {
			p, _ := s.partition(t.Name, n)
			fn(t, n, p)
		}
	}
}

// ---- configuration ----

func (s *State) hasConfig(typ, name string) bool {
	_, ok := s.configs.get(keyNames(typ, name))
	return ok
}

func (s *State) setConfig(c *statepb.SetConfig) *statepb.Result {
	if !s.configurable(c.Type) || c.Name == "" {
		return s.refuse(statepb.Code_INVALID, "no configuration of type %q for %q", c.Type, c.Name)
	}
	old, ok := s.configs.get(keyNames(c.Type, c.Name))
	switch {
	case ok && c.CreateOnly:
		return s.refuse(statepb.Code_NODE_EXISTS, "/config/%s/%s exists", c.Type, c.Name)
	case !ok && (c.ExistsOnly || c.RemoveRow):
		return s.refuse(statepb.Code_NO_NODE, "/config/%s/%s does not exist", c.Type, c.Name)
	case ok && c.ZnodeVersion >= 0 && (c.ExistsOnly || c.RemoveRow) && old.Stat.Version != c.ZnodeVersion:
		return s.refuse(statepb.Code_BAD_VERSION, "/config/%s/%s is at version %d", c.Type, c.Name, old.Stat.Version)
	}
	if c.RemoveRow {
		if c.Type == "users" && s.hasClients(c.Name) {
			return s.refuse(statepb.Code_NOT_EMPTY, "clients of user %s have quotas of their own", c.Name)
		}
		s.removeConfig(c.Type, c.Name, s.zxid())
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	}
	if user, _, ok := strings.Cut(c.Name, "/"); ok && c.Type == UserClientConfigs {
		if _, ok := s.configs.get(keyNames("users", user)); !ok { // the parent znode
			s.writeConfig("users", user, nil, false)
		}
	}
	written := s.writeConfig(c.Type, c.Name, c.Entries, c.Replace)
	if c.Type == "topics" {
		s.dropDisabledTiers(c.Name)
	}
	return &statepb.Result{Zxid: int64(s.meta.ZXID), Stat: written.Stat.toProto(0)}
}

func (s *State) configurable(typ string) bool {
	switch typ {
	case UserClientConfigs, IPConfigs:
		return s.meta.Level >= QuotasLevel
	case ClientMetrics:
		return s.meta.Level >= ClientMetricsLevel
	}
	return ConfigType(typ) || typ == GroupConfigs
}

func (s *State) hasClients(user string) (has bool) {
	walk(s.configs.rows, keyName(UserClientConfigs)+user+"/", func(*Config) bool { has = true; return false })
	return has
}

func (s *State) writeConfig(typ, name string, entries []*statepb.ConfigEntry, replace bool) *Config {
	zx := s.zxid()
	key := keyNames(typ, name)
	n := Config{Type: typ, Name: name}
	old, ok := s.configs.get(key)
	if ok {
		n = *old
		n.Stat.Version++
		n.Stat.Mzxid, n.Stat.Mtime = zx, s.wallMs
	} else {
		n.Stat = s.newStat(zx, 0)
	}
	merged := map[string]string{}
	if !replace {
		for _, kv := range n.Entries {
			merged[kv.Name] = kv.Value
		}
	}
	for _, e := range entries {
		if e.Remove {
			delete(merged, e.Name)
		} else {
			merged[e.Name] = e.Value
		}
	}
	n.Entries = nil
	for k, v := range merged {
		n.Entries = append(n.Entries, KV{k, v})
	}
	slices.SortFunc(n.Entries, func(a, b KV) int { return strings.Compare(a.Name, b.Name) })
	s.configs.put(key, &n)
	kind := ConfigData
	if !ok {
		kind = ConfigCreated
		s.bumpConfigs(typ, 1, zx)
	}
	s.changed(Change{Kind: kind, ZXID: zx, Type: typ, Name: name})
	return &n
}

func (s *State) bumpConfigs(typ string, by int32, zx id.ZXID) {
	if ConfigType(typ) {
		s.bumpParent("/config/"+typ, by, zx)
	}
}

func (s *State) removeConfig(typ, name string, zx id.ZXID) {
	if s.configs.del(keyNames(typ, name)) {
		s.bumpConfigs(typ, -1, zx)
		s.changed(Change{Kind: ConfigDeleted, ZXID: zx, Type: typ, Name: name})
	}
}
