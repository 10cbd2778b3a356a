package ztree

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Tree is the znode tree of one state. It never changes; any goroutine may read it.
//
// Some znodes are stored in the metadata as such. Those of brokers, topics, configurations and offsets are rendered
// from other metadata on each read. What a read returns depends on its Observer: a consumer sees its group's members
// and topics as of the published generation, a snapshot that the methods named shown... present (generation.go).
type Tree struct{ s *state.View }

// New returns the znode tree of s.
func New(s *state.View) Tree { return Tree{s} }

// Ephemerals returns the paths of a session's ephemeral znodes.
func (tr Tree) Ephemerals(s id.SessionID) []string { return tr.s.Ephemerals(s) }

// State returns the underlying metadata.
func (tr Tree) State() *state.View { return tr.s }

// Index returns the index of the last applied log entry.
func (tr Tree) Index() id.Index { return tr.s.Index() }

// Zxid is the last change that ZooKeeper clients can see.
func (tr Tree) Zxid() id.ZXID { return tr.s.ZXID() }

// Session returns a session's latest attach epoch, or false if it does not exist.
func (tr Tree) Session(s id.SessionID) (attachEpoch uint64, ok bool) {
	row, ok := tr.s.Session(s)
	if !ok {
		return 0, false
	}
	return row.AttachEpoch, true
}

// Node returns the node at path as o sees it; "" is the root, as in ZooKeeper.
func (tr Tree) Node(path string, o Observer) (Node, bool) {
	if path == "" {
		path = "/"
	} else if path[0] != '/' {
		return Node{}, false
	}
	if g := tr.generation(path, o); g != nil {
		return tr.shownNode(path, g, o)
	}
	if within(path, ipsPath) {
		return tr.ipNode(path)
	}
	if z, ok := tr.s.Znode(path); ok {
		return tr.stored(path, z), true
	}
	switch {
	case strings.HasPrefix(path, idsDir):
		return tr.broker(path[len(idsDir):])
	case strings.HasPrefix(path, topicsDir):
		return tr.topic(path[len(topicsDir):])
	case strings.HasPrefix(path, configDir):
		return tr.config(path)
	case strings.HasPrefix(path, groupsDir):
		return tr.offset(path, o)
	}
	return Node{}, false
}

// Pzxid returns the zxid of the last change of the children of a node or implied directory, as o sees it. Unlike
// Node, it does not count the members or topics of a generation.
func (tr Tree) Pzxid(path string, o Observer) (zxid int64, ok bool) {
	if g := tr.generation(path, o); g != nil && isShownList(path) {
		_, ok = tr.s.Znode(path)
		return tr.shownPzxid(path, g, o), ok
	}
	if n, ok := tr.Node(path, o); ok {
		return n.Stat.Pzxid, true
	}
	stat, ok := tr.ImpliedDir(path)
	return stat.Pzxid, ok
}

const (
	idsDir     = "/brokers/ids/"
	topicsDir  = "/brokers/topics/"
	configPath = "/config"
	configDir  = configPath + "/"
	groupsDir  = "/consumers/"
)

// stored converts a stored znode. For a few well-known paths it renders the data from other
// metadata.
func (tr Tree) stored(path string, z *state.Znode) Node {
	n := Node{Data: z.Data, ACL: acls(z.ACL)}
	if z.Null {
		n.Data = nil
	} else if n.Data == nil {
		n.Data = []byte{}
	}
	switch path {
	case "/controller":
		b, _ := tr.s.Controller()
		n.Data = controllerJSON(b, z.Stat.Ctime)
	case "/controller_epoch":
		_, epoch := tr.s.Controller()
		n.Data = decimal(int64(epoch))
	case "/cluster/id":
		n.Data = clusterJSON(tr.s.ClusterID())
	case state.ReassignedPath:
		n.Data = tr.reassignmentJSON()
	case "/latest_producer_id_block":
		if next := tr.s.NextProducerID(); next > 0 {
			b, _ := tr.s.Controller()
			n.Data = producerBlockJSON(b, next)
		}
	}
	n.Stat = stat(&z.Stat, len(n.Data))
	if path == configPath && !tr.storesIPsDir() { // /config/ips is rendered, so the stored Stat omits it
		n.Stat.NumChildren++
		n.Stat.Cversion++
	}
	return n
}

func acls(in []state.ACL) []jute.ACL {
	if len(in) == 0 {
		return nil
	}
	out := make([]jute.ACL, len(in))
	for i, a := range in {
		out[i] = jute.ACL(a)
	}
	return out
}

// stat is a stored Stat as clients see it.
func stat(s *state.Stat, length int) Stat {
	return Stat{
		Czxid:          int64(s.Czxid),
		Mzxid:          int64(s.Mzxid),
		Pzxid:          int64(s.Pzxid),
		Ctime:          s.Ctime,
		Mtime:          s.Mtime,
		Version:        s.Version,
		Cversion:       s.Cversion(),
		Aversion:       s.Aversion,
		EphemeralOwner: int64(s.Session()),
		DataLength:     int32(length),
		NumChildren:    s.Children,
	}
}

func (tr Tree) broker(name string) (Node, bool) {
	n, ok := state.ParsePartition(name) // a broker id is written like a partition
	if !ok {
		return Node{}, false
	}
	b, ok := tr.s.Broker(id.BrokerID(n))
	if !ok || !b.Visible {
		return Node{}, false
	}
	data := brokerJSON(b)
	return Node{Data: data, Stat: stat(&b.Stat, len(data))}, true
}

// topicNode is a kind of znode below /brokers/topics/.
type topicNode int

const (
	noTopicNode    topicNode = iota - 1
	topicRoot                // <topic>
	partitionsNode           // <topic>/partitions
	partitionNode            // <topic>/partitions/<p>
	stateNode                // <topic>/partitions/<p>/state
)

// topicPath parses a path relative to /brokers/topics/. p is -1 if the path names no partition.
func topicPath(rest string) (topic string, p int32, kind topicNode) {
	topic, rest, more := strings.Cut(rest, "/")
	if !more {
		return topic, -1, topicRoot
	}
	rest, ok := strings.CutPrefix(rest, "partitions")
	if !ok {
		return topic, -1, noTopicNode
	}
	if rest == "" {
		return topic, -1, partitionsNode
	}
	number, last, more := strings.Cut(rest[1:], "/")
	p, ok = state.ParsePartition(number)
	switch {
	case rest[0] != '/' || !ok:
		return topic, -1, noTopicNode
	case !more:
		return topic, p, partitionNode
	case last == "state":
		return topic, p, stateNode
	}
	return topic, p, noTopicNode
}

func (tr Tree) topic(rest string) (Node, bool) {
	name, num, kind := topicPath(rest)
	if kind == noTopicNode {
		return Node{}, false
	}
	t, ok := tr.s.Topic(name)
	if !ok {
		return Node{}, false
	}
	switch kind {
	case topicRoot:
		data := tr.topicJSON(t, t.Partitions)
		return Node{Data: data, Stat: stat(&t.Stat, len(data))}, true
	case partitionsNode:
		return Node{Stat: partitionsStat(t)}, true
	}
	p, ok := tr.s.Partition(name, num)
	if !ok {
		return Node{}, false
	}
	if kind == partitionNode {
		return Node{Stat: directoryStat(int64(p.Czxid), int64(p.Czxid), p.Ctime, 1)}, true
	}
	data := stateJSON(p)
	return Node{Data: data, Stat: Stat{
		Czxid: int64(p.Czxid), Mzxid: int64(p.Mzxid), Pzxid: int64(p.Czxid), Ctime: p.Ctime, Mtime: p.Mtime,
		Version: int32(p.Epoch), DataLength: int32(len(data)),
	}}, true
}

// partitionsStat returns the Stat of /brokers/topics/<t>/partitions, which changes only when
// partitions are added.
func partitionsStat(t *state.Topic) Stat {
	return directoryStat(int64(t.Stat.Czxid), int64(t.Pzxid), t.Stat.Ctime, t.Partitions)
}

// directoryStat returns the Stat of a znode without data whose children are never deleted.
func directoryStat(czxid, pzxid, ctime int64, children int32) Stat {
	return Stat{Czxid: czxid, Mzxid: czxid, Pzxid: pzxid, Ctime: ctime, Mtime: ctime, Cversion: children, NumChildren: children}
}

func (tr Tree) config(path string) (Node, bool) {
	if user, ok := clientsOf(path); ok {
		c, ok := tr.s.Config("users", user)
		if !ok {
			return Node{}, false
		}
		dir := directoryStat(int64(c.Stat.Czxid), int64(c.Stat.Czxid), c.Stat.Ctime, 0)
		tr.s.UserClients(user, func(_ string, c *state.Config) bool {
			dir.NumChildren++
			dir.Cversion++
			dir.Pzxid = max(dir.Pzxid, int64(c.Stat.Czxid))
			return true
		})
		return Node{Stat: dir}, true
	}
	p := state.ParsePath(path)
	c, ok := tr.s.Config(p.Type, p.Name)
	if p.Kind != state.PathConfig || !ok {
		return Node{}, false
	}
	data := configJSON(c)
	n := Node{Data: data, Stat: stat(&c.Stat, len(data))}
	if p.Type == "users" {
		n.Stat.addClientsDir()
	}
	return n, true
}

// clientsDir is the child of /config/users/<user> that holds per-client-ID configurations.
const clientsDir = "/clients"

func (s *Stat) addClientsDir() { s.NumChildren, s.Cversion = 1, 1 }

// clientsOf extracts the user from /config/users/<user>/clients.
func clientsOf(path string) (user string, ok bool) {
	user, ok = strings.CutPrefix(path, configDir+"users/")
	if !ok {
		return "", false
	}
	user, ok = strings.CutSuffix(user, clientsDir)
	return user, ok && user != "" && !strings.Contains(user, "/")
}

func (tr Tree) offset(path string, reader Observer) (Node, bool) {
	p := state.ParsePath(path)
	if p.Kind != state.PathOffset {
		return Node{}, false
	}
	o, ok := tr.s.Offset(p.Group, p.Topic, p.Partition)
	if !ok || !o.HasZnode() {
		return Node{}, false
	}
	shown := o.ForNonMembers() // a client outside the group may see another offset than the members
	if shown != o {
		if _, isMember := tr.s.MemberOf(reader.Session, p.Group); isMember {
			shown = o
		}
	}
	data := shown.ZnodeData()
	return Node{Data: data, Stat: Stat{
		Czxid: int64(o.Czxid), Mzxid: int64(o.Mzxid), Pzxid: int64(o.Czxid), Ctime: o.Ctime, Mtime: o.Mtime, Version: o.Version,
		DataLength: int32(len(data)),
	}}, true
}

// Children appends the names below path to names, in no order, and returns the node's Stat.
func (tr Tree) Children(path string, o Observer, names []string) ([]string, Stat, bool) {
	if path == "" {
		path = "/"
	}
	if g := tr.generation(path, o); g != nil {
		return tr.shownChildren(path, g, o, names)
	}
	n, ok := tr.Node(path, o)
	if !ok {
		return names, Stat{}, false
	}
	if n.Stat.NumChildren == 0 {
		return names, n.Stat, true
	}
	names = slices.Grow(names, int(n.Stat.NumChildren))
	if path == ipsPath {
		return tr.appendIPs(names), n.Stat, true
	}
	tr.s.ZnodeChildren(path, func(name string, _ *state.Znode) bool {
		names = append(names, name)
		return true
	})
	switch {
	case path == configPath && !tr.storesIPsDir():
		names = append(names, state.IPConfigs)
	case path == "/brokers/ids":
		tr.s.Brokers(func(b *state.Broker) bool {
			if b.Visible {
				names = append(names, string(decimal(int64(b.ID))))
			}
			return true
		})
	case path == "/brokers/topics":
		tr.s.Topics(func(t *state.Topic) bool {
			names = append(names, t.Name)
			return true
		})
	case strings.HasPrefix(path, topicsDir):
		names = appendBelowTopic(path[len(topicsDir):], n.Stat.NumChildren, names)
	case strings.HasPrefix(path, configDir) && state.ConfigType(path[len(configDir):]):
		tr.s.Configs(path[len(configDir):], func(c *state.Config) bool {
			names = append(names, c.Name)
			return true
		})
	case strings.HasPrefix(path, configDir):
		if user, ok := clientsOf(path); ok {
			tr.s.UserClients(user, func(client string, _ *state.Config) bool {
				names = append(names, client)
				return true
			})
		} else if p := state.ParsePath(path); p.Type == "users" {
			names = append(names, clientsDir[1:])
		}
	case strings.HasPrefix(path, groupsDir):
		p := state.ParsePath(path)
		isTopicDir := p.Kind == state.PathGroupDir && p.Topic != ""
		if isTopicDir && path == state.GroupDir(p.Group)+"/offsets/"+p.Topic {
			tr.s.TopicOffsets(p.Group, p.Topic, func(o *state.Offset) bool {
				if o.HasZnode() {
					names = append(names, string(decimal(int64(o.Partition))))
				}
				return true
			})
		}
	}
	return names, n.Stat, true
}

func appendBelowTopic(rest string, count int32, names []string) []string {
	switch _, _, kind := topicPath(rest); kind {
	case topicRoot:
		return append(names, "partitions")
	case partitionsNode:
		for p := range count {
			names = append(names, string(decimal(int64(p))))
		}
	case partitionNode:
		return append(names, "state")
	}
	return names
}
