package state

import (
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"
)

// SplitPath cuts a valid absolute path into its parent and its last name; "/" has neither.
func SplitPath(path string) (parent, name string) {
	i := strings.LastIndexByte(path, '/')
	if i <= 0 {
		return "/", path[i+1:]
	}
	return path[:i], path[i+1:]
}

// ValidPath reports why ZooKeeper would refuse a path (org.apache.zookeeper.common.PathUtils), or "".
func ValidPath(path string) string {
	switch {
	case path == "":
		return "path is empty"
	case path[0] != '/':
		return "path must start with /"
	case path == "/":
		return ""
	case path[len(path)-1] == '/':
		return "path must not end with /"
	}
	for part := range strings.SplitSeq(path[1:], "/") {
		switch part {
		case "":
			return "path has an empty node name"
		case ".", "..":
			return "path has a relative node name"
		}
	}
	for _, r := range path {
		if illegal(r) {
			return "path has an illegal character"
		}
	}
	return ""
}

// illegal reports whether ZooKeeper forbids r in paths.
func illegal(r rune) bool {
	return r <= 0x1f || r >= 0x7f && r <= 0x9f || r >= 0xd800 && r <= 0xf8ff || r >= 0xfff0 && r <= 0xffff
}

const groupsDir = "/consumers/"

// GroupDir returns a group's znode path. An ID that is not a valid znode name, or starts with "%",
// is percent-encoded and prefixed with "%": team/app becomes %team%2Fapp.
func GroupDir(group string) string {
	if plainName(group) {
		return groupsDir + group
	}
	b := []byte(groupsDir + "%")
	relative := group == "." || group == ".."
	for rest := group; rest != ""; {
		r, n := utf8.DecodeRuneInString(rest)
		if r == '%' || r == '/' || illegal(r) || relative {
			const hex = "0123456789ABCDEF"
			for _, c := range []byte(rest[:n]) {
				b = append(b, '%', hex[c>>4], hex[c&15])
			}
		} else {
			b = append(b, rest[:n]...)
		}
		rest = rest[n:]
	}
	return string(b)
}

// plainName reports whether a group's id is the name of its directory.
func plainName(group string) bool {
	for i, r := range group {
		if r == '/' || r == '%' && i == 0 || illegal(r) {
			return false
		}
	}
	return group != "." && group != ".."
}

// GroupNamed returns the group ID for a name in /consumers, or false if GroupDir cannot produce it.
func GroupNamed(name string) (group string, ok bool) {
	rest, escaped := strings.CutPrefix(name, "%")
	if !escaped {
		return name, true
	}
	var b []byte
	for i := 0; i < len(rest); i++ {
		c := rest[i]
		if c == '%' {
			n, err := strconv.ParseUint(rest[i+1:min(i+3, len(rest))], 16, 8)
			if err != nil {
				return "", false
			}
			c, i = byte(n), i+2
		}
		b = append(b, c)
	}
	group = string(b)
	return group, ValidGroupID(group) == "" && GroupDir(group) == groupsDir+name // only the canonical encoding
}

// PathKind says which row of the state a path belongs to.
type PathKind uint8

// Free paths are ordinary znodes. The others belong to groups or are rendered from other metadata.
const (
	Free           PathKind = iota
	PathMember              // /consumers/<group>/ids/<id>
	PathOwner               // /consumers/<group>/owners/<topic>/<name>
	PathOffset              // /consumers/<group>/offsets/<topic>/<partition>
	PathGroupDir            // the directories between them
	PathBroker              // /brokers/ids/<id>
	PathTopic               // /brokers/topics/<topic> and below
	PathConfig              // /config/<topics|clients|users|brokers>/<name>, /config/users/<name>/clients/<name>
	PathController          // /controller, /controller_epoch, /cluster/id, /latest_producer_id_block
)

// Path is a parsed znode path.
type Path struct {
	Kind             PathKind
	Group, Topic     string
	Name             string   // last part: member id, owner name, broker id, config name
	Type             string   // of a config
	Partition        int32    // of an offset, or of a partition below a topic; -1: none
	Rest             []string // of PathTopic: the names below the topic's znode
	PartitionIsValid bool
}

// ParsePath classifies a valid path.
func ParsePath(path string) Path {
	p := Path{Partition: -1, Name: path[strings.LastIndexByte(path, '/')+1:]}
	parts := make([]string, 0, 6) // on the stack; filled only below the roots whose paths have a structure
	relative := strings.TrimPrefix(path, "/")
	if root, _, _ := strings.Cut(relative, "/"); root == "consumers" || root == "brokers" || root == "config" {
		for name := range strings.SplitSeq(relative, "/") {
			parts = append(parts, name)
		}
	}
	switch {
	case len(parts) >= 2 && parts[0] == "consumers":
		parseGroup(&p, parts)
	case len(parts) == 3 && parts[0] == "brokers" && parts[1] == "ids":
		p.Kind = PathBroker
	case len(parts) >= 3 && parts[0] == "brokers" && parts[1] == "topics":
		p.Kind, p.Topic, p.Rest = PathTopic, parts[2], append([]string{}, parts[3:]...)
		if len(p.Rest) >= 2 && p.Rest[0] == "partitions" {
			p.Partition, p.PartitionIsValid = ParsePartition(p.Rest[1])
		}
	case len(parts) == 3 && parts[0] == "config" && ConfigType(parts[1]):
		p.Kind, p.Type = PathConfig, parts[1]
	case len(parts) == 5 && parts[0] == "config" && parts[1] == "users" && parts[3] == "clients":
		p.Kind, p.Type, p.Name = PathConfig, UserClientConfigs, parts[2]+"/"+parts[4]
	case path == "/controller", path == "/controller_epoch", path == "/cluster/id", path == "/latest_producer_id_block":
		p.Kind = PathController
	}
	return p
}

// Types of configured entities that are not a directory below /config.
const (
	GroupConfigs      = "groups"         // no znode
	UserClientConfigs = "user-clients"   // named <user>/<client>; its znode is below the user's
	IPConfigs         = "ips"            // no znode
	ClientMetrics     = "client-metrics" // client metrics subscriptions; no znode
)

// ConfigName escapes a user, client ID or address as Kafka does for configuration znodes.
func ConfigName(name string) string {
	return strings.NewReplacer("+", "%20", "~", "%7E").Replace(url.QueryEscape(name))
}

// ConfigType reports whether entities of a type are shown in a directory of its name below /config.
func ConfigType(t string) bool {
	return t == "topics" || t == "clients" || t == "users" || t == "brokers"
}

// ConfigPath returns the znode of an entity's configuration, or "" if it has none.
func ConfigPath(typ, name string) string {
	if user, client, ok := strings.Cut(name, "/"); ok && typ == UserClientConfigs {
		return "/config/users/" + user + "/clients/" + client
	}
	if !ConfigType(typ) {
		return ""
	}
	return "/config/" + typ + "/" + name
}

func parseGroup(p *Path, parts []string) {
	group, ok := GroupNamed(parts[1])
	if !ok {
		return // an ordinary node
	}
	p.Group = group
	switch {
	case len(parts) == 2, len(parts) == 3 && (parts[2] == "ids" || parts[2] == "owners" || parts[2] == "offsets"):
		p.Kind = PathGroupDir
	case parts[2] == "ids" && len(parts) == 4:
		p.Kind = PathMember
	case (parts[2] == "owners" || parts[2] == "offsets") && len(parts) == 4:
		p.Kind, p.Topic = PathGroupDir, parts[3]
	case parts[2] == "owners" && len(parts) == 5:
		p.Kind, p.Topic = PathOwner, parts[3]
	case parts[2] == "offsets" && len(parts) == 5:
		if n, ok := ParsePartition(parts[4]); ok {
			p.Kind, p.Topic, p.Partition, p.PartitionIsValid = PathOffset, parts[3], n, true
		}
	}
}

// ParsePartition reads a partition number as Kafka writes it: decimal, no sign, no leading zero.
func ParsePartition(s string) (int32, bool) {
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != s {
		return -1, false
	}
	return int32(n), true
}
