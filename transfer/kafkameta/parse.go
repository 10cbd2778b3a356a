package kafkameta

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file reads a Kafka cluster from a copy of its ZooKeeper tree, for its adoption by barnabas. Topic and
// configuration znodes are converted, most others are copied into Cluster.Znodes, and those through which brokers
// coordinate are skipped (layout.go). block and warn record findings, of which the first kind prevents the adoption.
// atLeast records evidence of the oldest release that can have written the tree.

// parser has the state of one call of Parse, whose Cluster it fills in. Paths are relative to the chroot,
// except for znodes outside it. rollback is what an earlier rollback has left for this adoption.
type parser struct {
	*Cluster
	findings
	tree     *zkclient.Tree
	rollback rollbackDoc
}

// Parse reads the Kafka cluster under a chroot, except for the excluded topics. It fails only if
// there is none; other problems are in Findings.
func Parse(tree *zkclient.Tree, chroot string, excluded ...string) (*Cluster, error) {
	p := &parser{tree: tree, findings: findings{}, Cluster: &Cluster{Chroot: strings.TrimSuffix(chroot, "/"), Zxid: tree.Zxid,
		Configs: map[string]map[string]map[string]string{}, Znodes: map[string]zkclient.Node{}, InChroot: map[string]bool{},
		Sessions: tree.Sessions, TopicStats: map[string]zkclient.Stat{}, ChildDeletedMs: map[string]int64{}, Consumed: map[string][]string{},
		OldestRelease: oldestRelease, Evidence: "ZooKeeper has no znode of a later release"}}
	p.Others = slices.DeleteFunc(Chroots(tree), func(root string) bool { return root == p.Chroot })
	p.Excluded = slices.DeleteFunc(slices.Clone(excluded), func(name string) bool { return !p.exists(topicsPath + "/" + name) })
	p.block("ZooKeeper's ACLs deny access to znodes",
		"supply credentials with READ and ADMIN permission, or read ZooKeeper's files, or leave their application in ZooKeeper with --leave-znodes",
		slices.DeleteFunc(slices.Clone(tree.Unreadable), p.ofOtherCluster)...)
	others := slices.Clone(p.Others)
	if len(others) > 0 && others[0] == "" {
		others[0] = "/"
	}
	if !p.exists(topicsPath) {
		if err := blockers(p.list()); err != nil {
			return nil, err
		}
		hint := "check that this is the ensemble in zookeeper.connect"
		if len(others) > 0 {
			hint = "there is one under " + listSorted(others) + "; check the chroot in zookeeper.connect"
		}
		return nil, fmt.Errorf("this ZooKeeper has no Kafka cluster under %s: %s", cmp.Or(p.Chroot, "/"), hint)
	}
	p.warn("other Kafka clusters use this ensemble", "keep ZooKeeper running for them, because their znodes are not adopted", others...)
	p.warn("topics are excluded, so barnabas will not have them", "their files stay where they are", p.Excluded...)
	p.readCounters()
	paths := slices.DeleteFunc(sortedKeys(tree.Nodes), p.ofOtherCluster)
	consumers := map[string]zkclient.Node{}
	for _, full := range paths {
		if below(full, p.Chroot+"/consumers") {
			consumers[full[len(p.Chroot):]] = tree.Nodes[full]
		}
		if below(full, p.Chroot) && full != "/" && !ofTopics(full[len(p.Chroot):], p.Excluded) {
			p.readInside(full[len(p.Chroot):], tree.Nodes[full])
		}
	}
	for _, full := range paths {
		if !within(full, p.Chroot) || full == "/" {
			p.readOutside(full, tree.Nodes[full])
		}
	}
	slices.SortFunc(p.Brokers, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	p.readConsumers(consumers)
	p.detectRelease()
	p.dateDeletions()
	if tree.Live && len(p.Brokers) > 0 { // ISRs shrink in every shutdown
		p.warn("partitions are under-replicated",
			"let the replicas catch up first, or they copy the difference after the adoption",
			p.partitionsWhere(underReplicated)...)
		p.warn("partitions have no leader", "start their brokers: the adoption needs the last leader's log",
			p.partitionsWhere(func(p Partition) bool { return p.Leader == id.NoBroker })...)
	}
	p.Findings = p.list()
	return p.Cluster, nil
}

// Chroots lists the chroots under which Kafka has run, sorted. The root is "".
func Chroots(tree *zkclient.Tree) (chroots []string) {
	for path := range tree.Nodes {
		if root, ok := strings.CutSuffix(path, epochPath); ok {
			_, hasTopics := tree.Nodes[root+topicsPath]
			topicsAreHidden := slices.Contains(tree.Unreadable, root+"/brokers") ||
				slices.Contains(tree.Unreadable, root+topicsPath)
			if hasTopics || topicsAreHidden { // otherwise path is a topic or group of that name
				chroots = append(chroots, root)
			}
		}
	}
	slices.Sort(chroots)
	return chroots
}

func (p *parser) exists(path string) bool {
	_, ok := p.tree.Nodes[p.Chroot+path]
	return ok
}

// decode reads a znode's JSON, if it has data, and reports whether that succeeded.
func (p *parser) decode(path string, doc any) bool {
	data := p.tree.Nodes[p.Chroot+path].Data
	if len(data) == 0 {
		return false
	}
	err := json.Unmarshal(data, doc)
	if err != nil {
		p.malformed(path, err.Error())
	}
	return err == nil
}

func (p *parser) malformed(path, why string) {
	p.block("znodes are malformed",
		"correct them with zookeeper-shell.sh, or leave out their topic with --exclude-topic",
		fmt.Sprintf("%s%s (%s)", p.Chroot, path, why))
}

func (p *parser) readCounters() {
	var cluster struct{ ID string }
	p.decode("/cluster/id", &cluster)
	p.decode(epochPath, &p.ControllerEpoch)
	p.decode(rollbackPath, &p.rollback)
	block := producerIDsDoc{End: -1}
	p.decode(producerIDsPath, &block)
	p.ClusterID, p.IssuedZxid, p.NextProducerID = cluster.ID, p.rollback.Zxid, max(block.End+1, p.rollback.NextProducerID)
}

// readInside converts, copies, rejects or skips a znode inside the chroot. It must have seen all of them
// before readOutside runs, which needs InChroot.
func (p *parser) readInside(path string, n zkclient.Node) {
	parent, name := state.SplitPath(path)
	typ, entity, isConfig := configAt(path)
	isConverted := isConfig || parent == topicsPath
	if err := cmp.Or(state.CheckZnodeName(path), state.CheckZnodeData(path, n.Data, func() []byte { return nil })); err != nil {
		p.block("znodes have names or values that are too long",
			"shorten or delete them with zookeeper-shell.sh; a list of throttled replicas can be replaced by *",
			fmt.Sprintf("%s (%v)", state.Clip(p.Chroot+path), err))
	}
	if isConverted && !grantsEveryone(n.ACL, jute.PermAll) {
		p.droppedACLs = append(p.droppedACLs, droppedACL{path, n.ACL})
	}
	switch {
	case parent == "/brokers/ids":
		p.readBroker(path, name)
	case p.endsWithSource(path, n):
	case parent == topicsPath:
		p.readTopic(path, name, n)
	case isConfig:
		p.readConfig(path, typ, entity)
	case path == state.ReassignedPath:
		p.reassigning(p.Chroot + path)
	case parent == "/admin/delete_topics" && p.exists(topicsPath+"/"+name):
		p.block("topics are marked for deletion",
			"let Kafka finish deleting them (it needs delete.topic.enable=true), leave them out with --exclude-topic, or keep them by deleting their znodes under "+p.Chroot+parent,
			name)
	case path == "/migration":
		p.block("a migration to KRaft has begun, so ZooKeeper may be out of date", "revert it and delete this znode", p.Chroot+path)
	case below(path, "/consumers") && state.ParsePath(parent).Kind == state.PathOffset:
		p.malformed(parent, "an offset znode has children")
	case isCopied(path):
		if state.HoldsACLs(path) {
			if _, err := acl.Decode(n.Data); err != nil {
				p.malformed(path, err.Error())
			}
		}
		p.Znodes[path], p.InChroot[topLevel(path)] = n, true
	}
}

// endsWithSource reports whether a znode is ephemeral and cannot be adopted with its session.
func (p *parser) endsWithSource(path string, n zkclient.Node) bool {
	// Sessions are known only from ZooKeeper's files. An offset becomes a row of its group, which no session owns.
	return n.Ephemeral && (p.Sessions[n.Session] <= 0 || !isCopied(path) || state.ParsePath(path).Kind == state.PathOffset)
}

// readOutside copies a znode outside the chroot. In barnabas the chroot is an alias of the root, so
// names can collide.
func (p *parser) readOutside(path string, n zkclient.Node) {
	switch top := topLevel(path); {
	case p.endsWithSource(path, n), n.Ephemeral && ztree.Kafkas(path), path == state.ServersPath:
	case path == "/" || !p.InChroot[top] && !ztree.Kafkas(path) && isCopied(path):
		p.Znodes[path] = n
	case len(p.Others) > 0 && p.shadowed(path) && !ztree.Kafkas(path):
		p.warn("znodes outside the chroot are not adopted, because "+p.Chroot+" has the same names", "leave their clients on ZooKeeper", "/"+top)
	case len(n.Data) > 0 || !ztree.Kafkas(path): // a tool that was run without the chroot leaves empty directories
		p.block("znodes outside the chroot collide with those inside, because barnabas serves "+p.Chroot+" as an alias of /",
			"find the application that owns them, and move it to another path or ensemble", "/"+top)
	}
}

func (p *parser) reassigning(subject string) {
	p.block("a partition reassignment is in progress", "let Kafka finish it (kafka-reassign-partitions.sh --verify), or cancel it", subject)
}

func (p *parser) readBroker(path, name string) {
	var doc struct {
		Version, Port int
		Host, Rack    string
		Endpoints     []string
	}
	number, ok := state.ParsePartition(name)
	if !ok || !p.decode(path, &doc) {
		return
	}
	if len(doc.Endpoints) == 0 {
		doc.Endpoints = []string{"PLAINTEXT://" + net.JoinHostPort(doc.Host, strconv.Itoa(doc.Port))}
	}
	if doc.Host == "" { // there is no PLAINTEXT listener
		_, addr, _ := strings.Cut(doc.Endpoints[0], "://")
		doc.Host, _, _ = net.SplitHostPort(addr)
	}
	p.Brokers = append(p.Brokers, Broker{id.BrokerID(number), doc.Host, doc.Endpoints, doc.Rack})
	// Any other version gives the empty Release, which proves nothing.
	p.atLeast(map[int]Release{3: "0.10.0", 4: "0.10.2"}[doc.Version], fmt.Sprintf("%s has version %d", path, doc.Version))
}

func (p *parser) readTopic(path, name string, n zkclient.Node) {
	var doc topicDoc
	if !p.decode(path, &doc) {
		return // Kafka also ignores a topic znode without data
	}
	if why := state.ValidTopicName(name); why != "" || len(doc.Partitions) == 0 {
		p.malformed(path, cmp.Or(why, "no partitions"))
		return
	}
	if doc.Adding != nil {
		p.atLeast("2.4", path+" has adding_replicas")
	}
	t := Topic{Name: name, ID: p.topicID(path, name, doc.TopicID, n)}
	for number := range int32(len(doc.Partitions)) {
		replicas := doc.Partitions[number]
		if len(replicas) == 0 || slices.Min(replicas) < 0 || len(slices.Compact(slices.Sorted(slices.Values(replicas)))) < len(replicas) {
			p.malformed(path, fmt.Sprintf("partition %d has the replicas %v", number, replicas))
			return
		}
		if len(doc.Adding[number])+len(doc.Removing[number]) > 0 {
			p.reassigning(partitionName(name, number))
		}
		s := stateDoc{Leader: id.NoBroker, LeaderEpoch: -1}
		p.decode(fmt.Sprintf("%s/partitions/%d/state", path, number), &s)
		p.ControllerEpoch = max(p.ControllerEpoch, s.ControllerEpoch)
		isr := slices.DeleteFunc(s.ISR, func(b id.BrokerID) bool { return !slices.Contains(replicas, b) })
		t.Partitions = append(t.Partitions, Partition{replicas, isr, s.Leader, s.LeaderEpoch})
	}
	p.Topics, p.TopicStats[name] = append(p.Topics, t), n.Stat
}

func (p *parser) topicID(path, name, encoded string, n zkclient.Node) id.TopicID {
	if encoded != "" {
		p.HasTopicIDs = true
		p.atLeast("2.8", path+" has a topic id")
	} else if n.Czxid < p.tree.Nodes[p.Chroot+rollbackPath].Mzxid { // not recreated since the rollback
		encoded = p.rollback.TopicIDs[name]
	}
	if raw, err := base64.RawURLEncoding.DecodeString(encoded); err == nil && len(raw) == len(id.TopicID{}) {
		return id.TopicID(raw)
	}
	if encoded != "" {
		p.malformed(path, "invalid topic id")
	}
	return deriveID(name, n.Stat)
}

func (p *parser) readConfig(path, typ, name string) {
	var doc configDoc
	p.decode(path, &doc)
	values := map[string]string{}
	for key, value := range doc.Config {
		if typ == "users" && strings.HasPrefix(key, "SCRAM-") {
			p.atLeast("0.10.2", path+" has SCRAM credentials")
		}
		values[key] = normalizeSetting(key, value)
		p.checkSetting(typ, name, key, values[key])
	}
	if p.Configs[typ] == nil {
		p.Configs[typ] = map[string]map[string]string{}
	}
	p.Configs[typ][name] = values
}
