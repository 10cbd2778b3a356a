package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

// parser collects faults and notes while the values are read.
type parser struct {
	Options
	references map[string]string // the unresolved text of the values that came from a config provider
	unhonoured []string
	hasStore   bool              // object.storage.url is set
	given      map[string]string // as given, keys lower-cased and trimmed
	faults     Faults
	notes      []Note
	numbers    map[string]float64 // kNumber
	ints       map[string]int64   // kInt, kBool (0 or 1), and durations in nanoseconds (Unlimited stays -1)
	lists      map[string][]string
}

// Options is what ParseWith needs besides the values.
type Options struct {
	// Hostname is advertised when a listener names no host.
	Hostname string
	// JAAS maps each section of the JAAS file to its login modules. Keys ending in sasl.jaas.config
	// override it.
	JAAS map[string][]string
	// Resolve replaces the ${...} references to config providers in a value. If it is nil,
	// references are refused.
	Resolve func(value string) (string, error)
	// Upgraded is set for a data directory of version 0.1.0, which must still start: what that
	// version ignored is reported in Config.Unhonoured.
	Upgraded bool
	// CleanerMemory returns the default of log.cleaner.dedupe.buffer.size for
	// barnabas.memory.limit.bytes. It may be nil.
	CleanerMemory func(limit int64) int64
}

// Parse is ParseWith for a new data directory, without a JAAS file or config providers.
func Parse(values map[string]string, hostname string) (Config, error) {
	return ParseWith(values, Options{Hostname: hostname})
}

// ParseWith validates the values and builds the configuration. values maps keys, in any case, to
// their text; an absent key takes its default. An empty value counts as absent only for text and
// list keys that have no default. The error is a Faults with every problem.
func ParseWith(values map[string]string, o Options) (Config, error) {
	p := &parser{
		Options:    o,
		given:      map[string]string{},
		references: map[string]string{},
		ints:       map[string]int64{},
		numbers:    map[string]float64{},
		lists:      map[string][]string{},
	}
	for key, value := range values {
		p.hasStore = p.hasStore || strings.EqualFold(strings.TrimSpace(key), storeURLKey) && strings.TrimSpace(value) != ""
	}
	for key, value := range values {
		p.accept(strings.ToLower(strings.TrimSpace(key)), value)
	}
	p.readAll()
	c := Config{input: &input{maps.Clone(values), o}}
	p.identity(&c)
	p.kafkaListeners(&c, o.Hostname)
	p.otherListeners(&c)
	p.authorizer(&c)
	p.initialUser(&c)
	p.zooKeeperAccess(&c)
	p.delegation(&c)
	p.reconcile()
	p.scalars(&c)
	p.objectStorage(&c)
	p.unusedListenerKeys(&c)
	if len(p.faults) > 0 {
		sort.Strings(p.faults)
		return Config{}, slices.Compact(p.faults)
	}
	sort.Slice(p.notes, func(i, j int) bool { return p.notes[i].Key < p.notes[j].Key })
	sort.Strings(p.unhonoured)
	c.Notes, c.Unhonoured, c.Settings = p.notes, p.unhonoured, p.settings()
	return c, nil
}

// fault records an invalid value.
func (p *parser) fault(key, format string, args ...any) {
	if slices.Contains(formerlyIgnored, key) && !p.hasStore {
		p.note(key, "has no effect without "+storeURLKey)
		delete(p.given, key)
		return
	}
	if known[key].lenient {
		p.note(key, "ignored: "+fmt.Sprintf(format, args...))
		delete(p.given, key)
		return
	}
	if known[key].added {
		p.refuse(key, format, args...)
		delete(p.given, key)
		return
	}
	p.faults = append(p.faults, key+": "+fmt.Sprintf(format, args...))
}

// refuse records an error in a setting that version 0.1.0 tolerated. On an upgraded node it is
// reported in Config.Unhonoured instead of preventing startup.
func (p *parser) refuse(key, format string, args ...any) {
	text := key + ": " + fmt.Sprintf(format, args...)
	if p.Upgraded {
		p.unhonoured = append(p.unhonoured, text)
	} else {
		p.faults = append(p.faults, text)
	}
}

// note records the first warning about a key.
func (p *parser) note(key, why string) {
	if !slices.ContainsFunc(p.notes, func(n Note) bool { return n.Key == key }) {
		p.notes = append(p.notes, Note{Key: key, Why: why})
	}
}

func (p *parser) has(key string) bool { _, ok := p.given[key]; return ok }

var (
	clusterIDForm   = regexp.MustCompile(`^[A-Za-z0-9_-]{22}$`)
	directoryIDForm = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
	listenerName    = regexp.MustCompile(`^[A-Z0-9_.-]+$`)
)

func (p *parser) identity(c *Config) {
	c.NodeID = id.NoBroker
	if n, ok := p.ints["broker.id"]; ok {
		c.NodeID = id.BrokerID(n)
	}
	if n, ok := p.ints["node.id"]; ok {
		if old, both := p.ints["broker.id"]; both && old != n {
			p.fault("node.id", "%d and broker.id %d differ: set only one of them", n, old)
		}
		c.NodeID = id.BrokerID(n)
	}
	if roles, ok := p.lists["process.roles"]; ok {
		p.roles(c, roles)
	}
	c.ClusterID = p.clusterID()
	c.DirectoryID = id.DirectoryID(p.given["barnabas.directory.id"])
	if c.DirectoryID != "" && !directoryIDForm.MatchString(string(c.DirectoryID)) {
		p.fault("barnabas.directory.id", "%q is not 1 to 64 characters of A-Z a-z 0-9 _ -", c.DirectoryID)
	}
	if c.Replace = p.ints["barnabas.replace"] == 1; c.Replace && c.NodeID == id.NoBroker {
		p.fault("barnabas.replace", "needs the node.id of the lost broker that this node replaces")
	}
	c.AllowDifferentSettings = p.ints["barnabas.allow.different.settings"] == 1
	c.Token, c.Secret, c.Certificate = p.given["barnabas.token"], p.given["barnabas.cluster.secret"], p.given["cluster.certificate"]
	if c.Secret != "" && len(c.Secret) < shortestSecret {
		p.fault("barnabas.cluster.secret", "has fewer than %d characters, so anyone who reaches the cluster port could guess it offline: "+
			"use the output of `openssl rand -hex 16`. "+
			"If the cluster was created with this secret, remove the key and run `barnabas cluster certify`", shortestSecret)
	}
	c.Maintenance = p.ints["barnabas.maintenance"] == 1
	c.Rack = p.given["broker.rack"]
	p.quorum(c)
	dirs := p.lists["log.dirs"]
	if !p.has("log.dirs") && p.has("log.dir") {
		dirs = p.lists["log.dir"]
	}
	if len(dirs) == 0 {
		p.fault("log.dirs", "names no directory")
		return
	}
	for i, d := range dirs {
		if dirs[i] = filepath.Clean(d); slices.Contains(dirs[:i], dirs[i]) {
			p.fault("log.dirs", "names %s twice", d)
		}
	}
	c.DataDirs = dirs
}

// clusterID returns the configured cluster ID, or "".
func (p *parser) clusterID() string {
	const key = "barnabas.cluster.id"
	given, secret := p.given[key], p.given["barnabas.cluster.secret"]
	switch {
	case given == "from-secret" && secret == "":
		p.fault(key, "from-secret needs barnabas.cluster.secret")
	case given == "from-secret":
		// Existing clusters depend on this formula, which the Helm chart applies when it knows the secret.
		sum := sha256.Sum256([]byte(secret))
		return hex.EncodeToString(sum[:11])
	case given != "" && !clusterIDForm.MatchString(given):
		p.fault(key, "%q is not 22 characters of A-Z a-z 0-9 _ -", given)
	}
	return given
}

// shortestSecret holds 128 bits in base64.
const shortestSecret = 22

func (p *parser) quorum(c *Config) {
	seen := map[id.DirectoryID]bool{}
	for _, item := range p.lists["barnabas.voters"] {
		dir, addr, ok := strings.Cut(item, "@")
		if !ok || !directoryIDForm.MatchString(dir) {
			p.fault("barnabas.voters", "%q is not <directory id>@host:port", item)
			continue
		}
		if !p.reachable("barnabas.voters", addr) {
			continue
		}
		if seen[id.DirectoryID(dir)] {
			p.fault("barnabas.voters", "%s is named twice", dir)
		}
		seen[id.DirectoryID(dir)] = true
		c.Voters = append(c.Voters, Voter{Directory: id.DirectoryID(dir), Address: addr})
	}
	for _, addr := range p.lists["barnabas.join"] {
		if p.reachable("barnabas.join", addr) {
			c.Join = append(c.Join, addr)
		}
	}
	if len(c.Voters) == 0 {
		return
	}
	if len(c.Voters)%2 == 0 {
		p.fault("barnabas.voters", "%d voters: list an odd number", len(c.Voters))
	}
	if len(c.Join) > 0 && !c.Replace {
		p.fault("barnabas.join", "cannot be used with barnabas.voters, except with barnabas.replace: a node either bootstraps or joins")
	}
	if c.ClusterID == "" {
		p.fault("barnabas.voters", "needs barnabas.cluster.id")
	}
	if !seen[c.DirectoryID] {
		p.fault("barnabas.voters", "does not name this node's barnabas.directory.id %q", c.DirectoryID)
	}
}

// reachable checks an address that others must dial.
func (p *parser) reachable(key, addr string) bool {
	host, port, err := splitHostPort(addr)
	if err == nil && (host == "" || port == 0) {
		err = fmt.Errorf("%q needs a host and a port", addr)
	}
	if err != nil {
		p.fault(key, "%v", err)
	}
	return err == nil
}

func splitHostPort(v string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(v)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port", v)
	}
	port, err = strconv.Atoi(text)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q has no port within 0 to 65535", v)
	}
	return host, port, nil
}

const rebalanceProtocolsKey = "group.coordinator.rebalance.protocols"

// checkRebalanceProtocols discards an invalid list with a warning. It is no error, because releases
// up to 0.3.0 started with any value. As in Kafka, share is accepted and has no effect.
func (p *parser) checkRebalanceProtocols() {
	listed := splitList(strings.ToLower(p.given[rebalanceProtocolsKey]))
	unknown := func(name string) bool {
		return !slices.Contains([]string{"classic", "consumer", "share", "streams"}, name)
	}
	if p.has(rebalanceProtocolsKey) && (!slices.Contains(listed, "classic") || slices.ContainsFunc(listed, unknown)) {
		p.note(rebalanceProtocolsKey, "it must list classic, and may add consumer and streams; all protocols are enabled")
		delete(p.given, rebalanceProtocolsKey)
	}
}

// migration reads group.consumer.migration.policy, case-insensitively as Kafka does.
func (p *parser) migration() string {
	const key, both = "group.consumer.migration.policy", "bidirectional"
	v, ok := p.given[key]
	if !ok {
		return both
	}
	switch v = strings.ToLower(strings.TrimSpace(v)); v {
	case both, "upgrade", "downgrade", "disabled":
		return v
	}
	p.fault(key, "%q is not one of bidirectional, upgrade, downgrade, disabled", v)
	return both
}

// readNearby reports whether replica.selector.class enables fetching from followers. The class's
// package name is optional.
func (p *parser) readNearby() bool {
	const key, nearby = "replica.selector.class", "RackAwareReplicaSelector"
	name := strings.TrimPrefix(strings.TrimSpace(p.given[key]), "org.apache.kafka.common.replica.")
	if name != "" && name != nearby && name != "LeaderSelector" {
		p.note(key, "custom classes are not supported, so consumers fetch from the leader; "+nearby+" is built in")
	}
	return name == nearby
}

// scalars copies the remaining parsed values into c and checks them against each other.
func (p *parser) scalars(c *Config) {
	n := func(key string) int64 { return p.ints[key] }
	c.Topics = Topics{
		Partitions:       int32(n("num.partitions")),
		MaxPartitions:    int32(n("max.partitions")),
		MaxMetadataBytes: int(n(setting.MaxMetadataBytes.Name)),
		Replication:      int16(n("default.replication.factor")),
		MinISR:           int16(n(setting.MinInSyncReplicas.Broker)),
		AutoCreate:       n("auto.create.topics.enable") == 1,
		Delete:           n("delete.topic.enable") == 1,
		UncleanElection:  n(setting.UncleanLeaderElectionEnable.Broker) == 1,
		ReplicaLagMax:    time.Duration(n("replica.lag.time.max.ms")),
		ReadBelowMinISR:  n("strict.min.isr.enable") == 0,
	}
	if rf := c.Topics.Replication; rf > 0 && c.Topics.MinISR > rf {
		p.note(setting.MinInSyncReplicas.Broker,
			fmt.Sprintf("%d is above default.replication.factor %d: "+
				"topics with the default replication factor cannot have that many in-sync replicas",
				c.Topics.MinISR, rf))
	}
	c.Log = Log{
		SegmentBytes:       int(n(setting.SegmentBytes.Broker)),
		IndexIntervalBytes: int(n(setting.IndexIntervalBytes.Broker)),
		MessageMaxBytes:    int(n(setting.MaxMessageBytes.Broker)),
		RetentionBytes:     n(setting.RetentionBytes.Broker),
		FlushOnAck:         n("flush.on.ack") == 1,
		ReadNearby:         p.readNearby(),
		LogAppendTime:      p.given[setting.MessageTimestampType.Broker] == "LogAppendTime",
		RollAfter:          p.firstDuration(setting.SegmentMs),
		RetentionTime:      p.firstDuration(setting.RetentionMs),
		CleanupPolicy:      p.policy(),
		ScrubBytes:         n("barnabas.scrub.bytes.per.second"),
		Cleaner: Cleaner{
			Enable:         n("log.cleaner.enable") == 1,
			Threads:        int(n(setting.LogCleanerThreads.Name)),
			Every:          time.Duration(n(setting.LogCleanerBackoffMs.Name)),
			MemoryBytes:    n(setting.LogCleanerDedupeBufferSize.Name),
			BytesPerSecond: p.numbers[setting.LogCleanerIOMaxBytesPerSecond.Name],
			DirtyRatio:     p.numbers[setting.MinCleanableDirtyRatio.Broker],
			DeletesKept:    time.Duration(n(setting.DeleteRetentionMs.Broker)),
			MinLag:         time.Duration(n(setting.MinCompactionLagMs.Broker)),
			MaxLag:         time.Duration(n(setting.MaxCompactionLagMs.Broker)),
		},
		DeleteDelay:        time.Duration(n(setting.FileDeleteDelayMs.Broker)),
		RetentionCheck:     time.Duration(n("log.retention.check.interval.ms")),
		RollJitter:         p.firstDuration(setting.SegmentJitterMs),
		TimestampBeforeMax: time.Duration(n(setting.MessageTimestampBeforeMaxMs.Broker)),
		TimestampAfterMax:  time.Duration(n(setting.MessageTimestampAfterMaxMs.Broker)),
	}
	c.ZooKeeperWords = p.lists["4lw.commands.whitelist"]
	c.ZooKeeperQuotas = n("zookeeper.enforcequota") == 1
	c.ZooKeeperPredictablePasswords = n("zookeeper.predictable.passwords") == 1
	c.ZooKeeperReadOnly = n("readonlymode.enabled") == 1
	c.ZooKeeperSkipACL, c.ZooKeeperSuperDigest = p.skipACL(), p.superDigest()
	c.ZooKeeperMaxBytes = int(n(setting.ZooKeeperMaxBytes.Name))
	c.Network = Network{
		SendBuffer:           int(n("socket.send.buffer.bytes")),
		ReceiveBuffer:        int(n("socket.receive.buffer.bytes")),
		RequestMaxBytes:      int(n("socket.request.max.bytes")),
		FetchMaxBytes:        int(n("fetch.max.bytes")),
		ReplicaFetchMaxBytes: int(n("replica.fetch.max.bytes")),
		MaxConnections:       int(n(setting.MaxConnections.Name)),
		MaxConnectionsPerIP:  int(n(setting.MaxConnectionsPerIP.Name)),
		PerIPOverrides:       p.perIP(),
		ListenerConnections:  p.listenerConnections(c.Listeners),
		MaxIdle:              time.Duration(n("connections.max.idle.ms")),
		RefusalDelay:         time.Duration(n("connection.failed.authentication.delay.ms")),
		ZooKeeperPerIP:       int(n(setting.ZooKeeperMaxClientCnxns.Name)),
		SlowRequest:          time.Duration(n("barnabas.slow.request.ms")),
	}
	window := func(keys string) time.Duration { // the newest of several samples is still being filled
		return time.Duration(max(1, n(keys+".num")-1)) * time.Duration(n(keys+".size.seconds")) * time.Second
	}
	c.Quotas = Quotas{
		Window: window("quota.window"), MutationWindow: window("controller.quota.window"),
		Producer: n("quota.producer.default"), Consumer: n("quota.consumer.default"),
	}
	if c.Network.MaxConnectionsPerIP == 0 && c.Network.PerIPOverrides == nil {
		p.fault(setting.MaxConnectionsPerIP.Name, "0 rejects every client: list the allowed hosts in max.connections.per.ip.overrides")
	}
	d := func(key string) time.Duration { return time.Duration(n(key)) }
	c.Failover = Failover{
		HeartbeatTimeout: d("cluster.heartbeat.timeout.ms"),
		ElectionTimeout:  d("cluster.election.timeout.ms"),
		SessionTimeout:   d("broker.session.timeout.ms"),
		DiskStallTimeout: d("disk.stall.timeout.ms"),
		WaitForLease:     n("cluster.failover.wait.for.lease") == 1,
		NoDemotion:       n(setting.SlowBrokerDemotionEnable.Name) == 0,
		MaxProbation:     d("slow.broker.probation.max.ms"),
	}
	c.MemoryLimit, c.MetricsMaxPartitions = n("barnabas.memory.limit.bytes"), int(n("barnabas.metrics.max.partitions"))
	if c.MemoryLimit != 0 && c.MemoryLimit < memory.MinLimit {
		p.fault("barnabas.memory.limit.bytes", "%d is too low: set at least %d, or 0 to use the cgroup limit",
			c.MemoryLimit, memory.MinLimit)
	}
	c.VoterReplaceAfter = d("barnabas.voter.replace.after")
	c.SnapshotBytes = n("metadata.log.max.record.bytes.between.snapshots")
	if n("auto.leader.rebalance.enable") == 1 {
		c.LeaderSpread = LeaderSpread{
			Every:   time.Duration(n("leader.imbalance.check.interval.seconds")) * time.Second,
			Percent: int(n("leader.imbalance.per.broker.percentage")),
		}
	}
	c.Groups = Groups{
		InitialRebalanceDelay:    d("group.initial.rebalance.delay.ms"),
		MinSessionTimeout:        d("group.min.session.timeout.ms"),
		MaxSessionTimeout:        d("group.max.session.timeout.ms"),
		MaxSize:                  int(p.ints["group.max.size"]),
		ConsumerHeartbeat:        d(setting.ConsumerHeartbeatIntervalMs.Broker),
		ConsumerSession:          d(setting.ConsumerSessionTimeoutMs.Broker),
		ConsumerMaxSize:          int(n("group.consumer.max.size")),
		Migration:                p.migration(),
		StreamsHeartbeat:         d(setting.StreamsHeartbeatIntervalMs.Broker),
		StreamsSession:           d(setting.StreamsSessionTimeoutMs.Broker),
		StreamsMaxSize:           int(n("group.streams.max.size")),
		StreamsStandbys:          int(n(setting.StreamsNumStandbyReplicas.Broker)),
		StreamsDelay:             d(setting.StreamsInitialRebalanceDelayMs.Broker),
		ShareHeartbeat:           d(setting.ShareHeartbeatIntervalMs.Broker),
		ShareSession:             d(setting.ShareSessionTimeoutMs.Broker),
		ShareMaxSize:             int(n("group.share.max.size")),
		ShareLock:                d(setting.ShareRecordLockDurationMs.Broker),
		ShareDeliveries:          int(n(setting.ShareDeliveryCountLimit.Broker)),
		ShareLocks:               int(n(setting.SharePartitionMaxRecordLocks.Broker)),
		OffsetsRetention:         d("offsets.retention.minutes"),
		OffsetsCheck:             d("offsets.retention.check.interval.ms"),
		OffsetsTopic:             n("barnabas.offsets.topic") == 1,
		OffsetsTopicFormat:       int16(n("barnabas.offsets.topic.format")),
		OffsetsTopicPartitions:   int32(n("offsets.topic.num.partitions")),
		OffsetsTopicReplication:  int16(n("offsets.topic.replication.factor")),
		OffsetsTopicSegmentBytes: int(n("offsets.topic.segment.bytes")),
	}
	c.Transactions = Transactions{
		MaxTimeout:       d("transaction.max.timeout.ms"),
		IDExpiry:         d(setting.TransactionalIDExpirationMs.Name),
		ProducerExpiry:   d(setting.ProducerIDExpirationMs.Name),
		MaxProducerBytes: int(p.ints[setting.MaxProducerStateBytes.Name]),
	}
	p.checkRebalanceProtocols()
	if c.Groups.MinSessionTimeout > c.Groups.MaxSessionTimeout {
		p.fault("group.min.session.timeout.ms",
			"%s is above group.max.session.timeout.ms %s", c.Groups.MinSessionTimeout, c.Groups.MaxSessionTimeout)
	}
	if c.Groups.ConsumerHeartbeat >= c.Groups.ConsumerSession {
		p.fault(setting.ConsumerHeartbeatIntervalMs.Broker,
			"%s is not below group.consumer.session.timeout.ms %s", c.Groups.ConsumerHeartbeat, c.Groups.ConsumerSession)
	}
	if c.Groups.StreamsHeartbeat >= c.Groups.StreamsSession {
		p.fault(setting.StreamsHeartbeatIntervalMs.Broker,
			"%s is not below group.streams.session.timeout.ms %s", c.Groups.StreamsHeartbeat, c.Groups.StreamsSession)
	}
	if c.Groups.ShareHeartbeat >= c.Groups.ShareSession {
		p.fault(setting.ShareHeartbeatIntervalMs.Broker,
			"%s is not below group.share.session.timeout.ms %s", c.Groups.ShareHeartbeat, c.Groups.ShareSession)
	}
	if c.Groups.OffsetsTopicFormat == 2 {
		p.fault("barnabas.offsets.topic.format", "must be 1 or 3")
	}
	if c.Log.MessageMaxBytes > c.Network.RequestMaxBytes {
		p.note(setting.MaxMessageBytes.Broker, fmt.Sprintf("batches are limited to %d bytes by socket.request.max.bytes",
			c.Network.RequestMaxBytes))
	}
}

// reconcile sets the values that depend on other keys.
func (p *parser) reconcile() {
	difference, dedupe, gzip := setting.MessageTimestampDifferenceMaxMs.Broker, setting.LogCleanerDedupeBufferSize.Name, setting.CompressionGzipLevel.Broker
	for _, key := range []string{setting.MessageTimestampBeforeMaxMs.Broker, setting.MessageTimestampAfterMaxMs.Broker} {
		if p.has(difference) && !p.has(key) {
			p.given[key], p.ints[key] = p.given[difference], p.ints[difference]
		}
	}
	if !p.has(dedupe) && p.CleanerMemory != nil {
		p.ints[dedupe] = p.CleanerMemory(p.ints["barnabas.memory.limit.bytes"])
	}
	if p.ints[gzip] == 0 {
		p.fault(gzip, "0 is not a gzip level: use 1 to 9, or -1 for the default")
		p.ints[gzip] = -1
	}
}

// perIP reads max.connections.per.ip.overrides.
func (p *parser) perIP() map[string]int {
	key := setting.MaxConnectionsPerIPOverrides.Name
	var out map[string]int
	for _, item := range p.lists[key] {
		host, most, err := setting.ParseConnectionOverride(item)
		if err != nil {
			p.fault(key, "%v", err)
			continue
		}
		if out == nil {
			out = map[string]int{}
		}
		out[host] = most
	}
	return out
}

func (p *parser) policy() string {
	key := setting.CleanupPolicy.Broker
	if len(p.lists[key]) == 0 {
		p.refuse(key, "is empty: to keep all records, set it to delete with log.retention.ms=-1")
	}
	for i, w := range p.lists[key] {
		if p.lists[key][i] = strings.ToLower(w); !strings.EqualFold(w, "delete") && !strings.EqualFold(w, "compact") {
			p.fault(key, "%q is neither delete nor compact", w)
		}
	}
	return strings.Join(p.lists[key], ",")
}

// firstDuration returns the first of a setting's keys that is set, or the default of the last. As
// in Kafka, finer units come first.
func (p *parser) firstDuration(def *setting.Definition) time.Duration {
	keys := []string{def.Broker}
	for _, synonym := range def.File.Coarser {
		keys = append(keys, synonym.Name)
	}
	for _, k := range keys {
		if d, ok := p.ints[k]; ok && p.has(k) {
			return time.Duration(d)
		}
	}
	return time.Duration(p.ints[keys[len(keys)-1]])
}
