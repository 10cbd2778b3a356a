package ztree

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Kafka's access control lists rule the nodes that are Kafka's: an act needs the same right here as on the Kafka port. A node that is stored has a list of
// its own as well, as in ZooKeeper. For all other nodes that one counts alone. With an authorizer, the lists that members give to their group's nodes do not count.

// Access is what somebody wants of a node.
type Access uint8

// The kinds of access.
const (
	See  Access = iota + 1 // whether it is there, and its Stat
	List                   // its name, among those below its parent
	Read                   // its data, the names below it, and when they change
	Create
	Delete
	SetData
	ReadACL
	SetACL
	CreateLasting // to create a registration or a claim that outlasts its session, and so cannot be taken back
)

// Asker is who asks.
type Asker struct {
	acl.Client
	Policy *acl.Policy // nil: there is no authorizer
	Rules  *acl.Rules
	Means  func(ACL) bool // whether an entry of a node's own list is for him
	Exempt bool           // no node's own list counts for him
	// Restricted denies every access that is Protected.
	Restricted bool
}

// Protected reports whether zookeeper.set.acl reserves an access for administrators. As in Kafka, /consumers stays open and only credentials are unreadable.
func Protected(want Access, path string) bool {
	under := func(dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }
	switch want {
	case See, List:
		return false
	case Read, ReadACL:
		return under("/config/users") || under("/config/brokers") || under("/delegation_token")
	}
	return Kafkas(path) && !under("/consumers")
}

// May says whether somebody may do something with a node, whether or not there is one. Only super users get an answer to what is no path.
func (v View) May(a *Asker, want Access, path string) bool {
	if path == "" {
		path = "/"
	}
	switch {
	case a.Restricted && Protected(want, path):
		return false
	case a.Policy == nil:
		return v.permits(a, want, path)
	case a.Policy.Super(a.Client):
		return true
	case state.ValidPath(path) != "":
		return false
	case writesSystemTree(want, path) && !a.Policy.Has(a.Rules, a.Client, toSetQuotas):
		return false
	case !Kafkas(path):
		return v.permits(a, want, path)
	case path != "/" && !isMemberACL(want, path) && !v.permits(a, want, path):
		return false
	case want == See: // who may make a node learns from the attempt whether there is one
		return v.May(a, Read, path) || v.May(a, Create, path)
	}
	for _, anyOf := range v.needs(want, path) {
		if !slices.ContainsFunc(anyOf, func(n acl.Need) bool { return a.Policy.Has(a.Rules, a.Client, n) }) {
			return false
		}
	}
	return true
}

// listByMember says whether the list that rules an access is of a node that a group's consumers make and share. It would keep the others out, also after
// its maker has lost his right.
func isMemberACL(want Access, path string) bool {
	at, _ := governingACL(want, path)
	kind := state.ParsePath(at).Kind
	return kind == state.PathGroupDir || kind == state.PathMember || kind == state.PathOwner
}

// setsRootList says whether an access changes the list of the root, which rules the topmost znodes.
func setsRootACL(want Access, path string) bool { return path == "/" && want == SetACL }

// Needs says what right an access takes, for people.
func (v View) Needs(want Access, path string) string {
	const byList = "permission in the znode's ACL"
	if writesSystemTree(want, path) {
		return toSetQuotas.String() + ", and " + byList
	}
	if !Kafkas(path) {
		return byList
	}
	if want == See {
		want = Read
	}
	var all []string
	for _, anyOf := range v.needs(want, path) {
		var some []string
		for _, n := range anyOf {
			some = append(some, n.String())
		}
		all = append(all, strings.Join(some, " or "))
	}
	at, _ := governingACL(want, path)
	if n, ok := v.s.Znode(at); ok && len(n.ACL) > 0 && !isMemberACL(want, path) {
		all = append(all, byList)
	}
	return strings.Join(all, ", and ")
}

// toSetQuotas is the right that Kafka's quotas need too.
var toSetQuotas = acl.OnCluster(acl.AlterConfigs)

// changesZooKeepers says whether an access changes /zookeeper or what is below it. The quotas there count and limit the nodes of others.
func writesSystemTree(want Access, path string) bool {
	changes := want == Create || want == Delete || want == SetData || want == SetACL
	return changes && (path == "/zookeeper" || strings.HasPrefix(path, "/zookeeper/"))
}

// Kafkas says whether a path is one of those that Kafka keeps in ZooKeeper, or the root.
func Kafkas(path string) bool {
	top, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch top {
	case "", "brokers", "consumers", "config", "admin", "controller", "controller_epoch", "cluster", "isr_change_notification", "log_dir_event_notification",
		"latest_producer_id_block", "delegation_token", "feature", "migration", "kafka-acl", "kafka-acl-changes", "kafka-acl-extended", "kafka-acl-extended-changes":
		return true
	}
	return false
}

// needs are the rights for an access to one of Kafka's nodes: of each line one.
func (v View) needs(want Access, path string) [][]acl.Need {
	if want == SetACL { // it can lock out those who have Kafka's right
		return one(acl.OnCluster(acl.Alter))
	}
	if want == CreateLasting {
		return append(v.needs(Create, path), one(acl.OnCluster(acl.Alter))...)
	}
	read := want == Read || want == List || want == ReadACL
	names := strings.Split(path[1:], "/")
	switch names[0] {
	case "":
		if read {
			return nil
		}
		return one(acl.OnCluster(acl.Alter))
	case "brokers":
		if len(names) > 2 && names[1] == "topics" {
			return topicNeeds(want, read, names[2], len(names) == 3)
		}
		fallthrough
	case "controller", "controller_epoch", "cluster": // what Metadata tells everybody
		if read {
			return nil
		}
		return one(acl.OnCluster(acl.ClusterAction))
	case "consumers":
		return groupNeeds(want, read, names)
	case "config":
		return v.configNeeds(want, read, names)
	case "admin":
		return adminNeeds(want, read, names)
	case "kafka-acl", "kafka-acl-changes", "kafka-acl-extended", "kafka-acl-extended-changes":
		if !read {
			return one(acl.OnCluster(acl.Alter))
		}
	case "delegation_token": // who changes it can log in as anybody
		return one(acl.Need{})
	default:
		if !read {
			return one(acl.OnCluster(acl.ClusterAction))
		}
	}
	return one(acl.OnCluster(acl.Describe))
}

func one(n acl.Need) [][]acl.Need { return [][]acl.Need{{n}} }

func onTopic(op acl.Operation, name string) acl.Need {
	return acl.Need{Operation: op, Type: acl.Topic, Name: name}
}

func onGroup(op acl.Operation, name string) acl.Need {
	return acl.Need{Operation: op, Type: acl.Group, Name: name}
}

// newTopic is for those who make a topic.
func newTopic(name string) []acl.Need {
	return []acl.Need{onTopic(acl.Create, name), acl.OnCluster(acl.Create)}
}

// topicNeeds are for /brokers/topics/<topic>, and below it.
func topicNeeds(want Access, read bool, topic string, itself bool) [][]acl.Need {
	switch {
	case read:
		return one(onTopic(acl.Describe, topic))
	case !itself:
		return one(acl.OnCluster(acl.ClusterAction))
	case want == Create:
		return [][]acl.Need{newTopic(topic)}
	case want == Delete:
		return one(onTopic(acl.Delete, topic))
	}
	return one(onTopic(acl.Alter, topic)) // more partitions
}

// groupNeeds are for /consumers, and below it.
func groupNeeds(want Access, read bool, names []string) [][]acl.Need {
	if len(names) == 1 {
		if read {
			return nil
		}
		return one(acl.OnCluster(acl.Alter))
	}
	group, ok := state.GroupNamed(names[1])
	topic := ""
	if len(names) > 3 && (names[2] == "offsets" || names[2] == "owners") {
		topic = state.OwnersTopic(names[3])
	}
	switch {
	case !ok && read:
		return one(acl.OnCluster(acl.Describe))
	case !ok:
		return one(acl.OnCluster(acl.Alter))
	case read && topic != "" && names[2] == "offsets": // OffsetFetch
		return [][]acl.Need{{onGroup(acl.Describe, group)}, {onTopic(acl.Describe, topic)}}
	case read: // DescribeGroups
		return one(onGroup(acl.Describe, group))
	case want == Delete && (len(names) == 4 && names[2] == "ids" || len(names) == 5 && names[2] == "owners"): // LeaveGroup
		return one(onGroup(acl.Read, group))
	case want == Delete: // DeleteGroups
		return one(onGroup(acl.Delete, group))
	case topic != "": // OffsetCommit, and what comes before a Fetch
		return [][]acl.Need{{onGroup(acl.Read, group)}, {onTopic(acl.Read, topic)}}
	}
	return one(onGroup(acl.Read, group)) // JoinGroup
}

// configNeeds are for /config, and below it.
func (v View) configNeeds(want Access, read bool, names []string) [][]acl.Need {
	switch {
	case read && (len(names) == 1 || len(names) == 2 && (names[1] == "changes" || state.ConfigType(names[1]))):
		return nil
	case len(names) > 2 && names[1] == "users": // has what passwords are verified by
		return one(acl.Need{})
	case len(names) > 2 && names[1] == "topics":
		topic := names[2]
		if read {
			return one(onTopic(acl.DescribeConfigs, topic))
		}
		anyOf := []acl.Need{onTopic(acl.AlterConfigs, topic)}
		if _, there := v.s.Topic(topic); !there && want != Delete { // old tools write the configuration of a topic before they make it
			anyOf = append(anyOf, newTopic(topic)...)
		}
		return [][]acl.Need{anyOf}
	case len(names) > 2 && names[1] == "changes" && want == Create: // says what has been changed already
		return [][]acl.Need{{acl.OnCluster(acl.AlterConfigs), onTopic(acl.AlterConfigs, "")}}
	case read:
		return one(acl.OnCluster(acl.DescribeConfigs))
	}
	return one(acl.OnCluster(acl.AlterConfigs))
}

// adminNeeds are for /admin, and below it.
func adminNeeds(want Access, read bool, names []string) [][]acl.Need {
	topic := ""
	if len(names) == 3 && names[1] == "delete_topics" {
		topic = names[2]
	}
	switch {
	case read && (len(names) == 1 || len(names) == 2 && names[1] == "delete_topics"):
		return nil
	case read && topic != "":
		return one(onTopic(acl.Describe, topic))
	case read:
		return one(acl.OnCluster(acl.Describe))
	case want == Create && topic != "":
		return one(onTopic(acl.Delete, topic))
	}
	return one(acl.OnCluster(acl.Alter))
}

// Permissions of a node's own list (org.apache.zookeeper.ZooDefs.Perms).
const (
	permRead int32 = 1 << iota
	permWrite
	permCreate
	permDelete
	permAdmin
)

// Judged names the list that a write is judged by; nil for Kafka's nodes, which are judged by what the client's node has applied.
func (v View) Judged(want Access, path string) *statepb.Judged {
	if Kafkas(path) && !setsRootACL(want, path) {
		return nil
	}
	path, _ = governingACL(want, path)
	return v.s.Judged(path)
}

// ruling is the node whose list is asked, which may be the parent, and for what, as in ZooKeeper.
func governingACL(want Access, path string) (at string, perm int32) {
	switch want {
	case Create, CreateLasting:
		return Parent(path), permCreate
	case Delete:
		return Parent(path), permDelete
	case SetData:
		return path, permWrite
	case ReadACL:
		return path, permRead | permAdmin
	case SetACL:
		return path, permAdmin
	}
	return path, permRead
}

// permits asks the list of a node. What is not stored forbids nothing. Nor does the root keep anybody from Kafka's directories.
func (v View) permits(a *Asker, want Access, path string) bool {
	if a.Exempt || want == List {
		return true
	}
	at, perm := governingACL(want, path)
	if at == "/" && Kafkas(path) && !setsRootACL(want, path) {
		return true
	}
	n, ok := v.s.Znode(at)
	return !ok || len(n.ACL) == 0 || slices.ContainsFunc(n.ACL, func(e state.ACL) bool { return e.Perms&perm != 0 && a.Means(ACL(e)) })
}

func (a Access) String() string {
	switch a {
	case See:
		return "exists"
	case List:
		return "list"
	case Read:
		return "read"
	case Create, CreateLasting:
		return "create"
	case Delete:
		return "delete"
	case SetData:
		return "setData"
	case ReadACL:
		return "getACL"
	case SetACL:
		return "setACL"
	}
	return fmt.Sprint("access ", uint8(a))
}
