package acl

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Root znodes by pattern type.
const (
	literalRoot  = "/kafka-acl"
	prefixedRoot = "/kafka-acl-extended/prefixed"

	// EscapedRoot holds the ACLs of names that are not znode paths, such as the prefix "sales/". They
	// are percent-encoded below a copy of the other two roots. Only KRaft-based Kafka can store such
	// names.
	EscapedRoot = "/kafka-acl-extended/escaped"
)

// The names of resource types and operations in znodes.
var (
	typeNames = map[kmsg.ACLResourceType]string{
		Topic: "Topic", Group: "Group", Cluster: "Cluster",
		TransactionalID: "TransactionalId", DelegationToken: "DelegationToken", User: "User",
	}
	operationNames = map[kmsg.ACLOperation]string{
		All: "All", Read: "Read", Write: "Write", Create: "Create",
		Delete: "Delete", Alter: "Alter", Describe: "Describe",
		ClusterAction: "ClusterAction", DescribeConfigs: "DescribeConfigs", AlterConfigs: "AlterConfigs",
		IdempotentWrite: "IdempotentWrite", CreateTokens: "CreateTokens", DescribeTokens: "DescribeTokens",
	}
	operations = map[string]kmsg.ACLOperation{}
)

func init() {
	for op, name := range operationNames {
		operations[name] = op
	}
}

// Known reports whether typ and op are valid in an ACL.
func Known(typ kmsg.ACLResourceType, op kmsg.ACLOperation) bool {
	return typeNames[typ] != "" && operationNames[op] != ""
}

// Path returns the znode that stores the pattern's entries.
func (p Pattern) Path() string {
	if p.Escaped() {
		return EscapedRoot + p.dir() + strings.ReplaceAll(url.PathEscape(p.Name), ".", "%2E")
	}
	return p.dir() + p.Name
}

// Escaped reports whether the pattern is stored below EscapedRoot.
func (p Pattern) Escaped() bool { return p.Name != "" && state.ValidPath(p.dir()+p.Name) != "" }

// dir ends with a slash.
func (p Pattern) dir() string {
	root := literalRoot
	if p.Prefixed {
		root = prefixedRoot
	}
	return root + "/" + typeNames[p.Type] + "/"
}

// FromZnodes parses all ACLs in v.
func FromZnodes(v *state.View) *Rules {
	lists := map[Pattern][]Entry{}
	var faults []string
	add := func(p Pattern, path string, data []byte) {
		entries, err := Decode(data)
		if err != nil {
			faults = append(faults, fmt.Sprintf("%s: %v", path, err))
			// The znode may hold a deny, so it is replaced by one that denies everything to everyone.
			entries = []Entry{{Principal: everyone, Host: wildcard, Operation: All}}
		}
		lists[p] = entries
	}
	for typ := range typeNames {
		for _, prefixed := range []bool{false, true} {
			dir := Pattern{Type: typ, Prefixed: prefixed}.dir()
			walkZnodes(v, strings.TrimSuffix(dir, "/"), func(path string, data []byte) {
				add(Pattern{Type: typ, Name: path[len(dir):], Prefixed: prefixed}, path, data)
			})
			walkZnodes(v, EscapedRoot+strings.TrimSuffix(dir, "/"), func(path string, data []byte) {
				name, _ := url.PathUnescape(path[len(EscapedRoot+dir):])
				// Another spelling could not be changed or deleted through the Kafka port.
				if p := (Pattern{Type: typ, Name: name, Prefixed: prefixed}); p.Path() == path {
					add(p, path, data)
				}
			})
		}
	}
	r := NewRules(lists)
	r.Faults = faults
	return r
}

// walkZnodes calls fn for each non-empty znode below dir. It recurses because group names may
// contain slashes.
func walkZnodes(v *state.View, dir string, fn func(path string, data []byte)) {
	v.ZnodeChildren(dir, func(name string, z *state.Znode) bool {
		path := dir + "/" + name
		if len(z.Data) > 0 {
			fn(path, z.Data)
		}
		if z.Stat.Children > 0 {
			walkZnodes(v, path, fn)
		}
		return true
	})
}

// aclJSON is the content of an ACL znode.
type aclJSON struct {
	Version int         `json:"version"`
	ACLs    []entryJSON `json:"acls"`
}

type entryJSON struct {
	Principal  string `json:"principal"`
	Permission string `json:"permissionType"`
	Operation  string `json:"operation"`
	Host       string `json:"host"`
}

// Encode writes a znode's data.
func Encode(entries []Entry) []byte {
	l := aclJSON{Version: 1, ACLs: []entryJSON{}}
	for _, e := range entries {
		out := entryJSON{Principal: e.Principal, Permission: "Deny", Operation: operationNames[e.Operation], Host: e.Host}
		if e.Allow {
			out.Permission = "Allow"
		}
		l.ACLs = append(l.ACLs, out)
	}
	data, err := json.Marshal(l)
	if err != nil {
		panic(err) // there are only strings in it
	}
	return data
}

// Decode parses a znode's data. Any unknown entry fails the whole list, since it might be a deny.
func Decode(data []byte) ([]Entry, error) {
	if len(data) == 0 {
		return nil, nil
	}
	var l aclJSON
	if err := json.Unmarshal(data, &l); err != nil {
		return nil, err
	}
	if l.Version != 1 {
		return nil, fmt.Errorf("unsupported ACL format version %d", l.Version)
	}
	var out []Entry
	for _, in := range l.ACLs {
		op, known := operations[in.Operation]
		if !known || in.Permission != "Allow" && in.Permission != "Deny" {
			return nil, fmt.Errorf("unknown permission type or operation: %s %s", in.Permission, in.Operation)
		}
		out = append(out, Entry{Principal: in.Principal, Host: in.Host, Operation: op, Allow: in.Permission == "Allow"})
	}
	return out, nil
}
