package kafkameta

import (
	"bytes"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const (
	maxZnodeBytes = 1_000_000 // fits into a request with ZooKeeper's default jute.maxbuffer
	maxCounterGap = 1_000_000 // ZooKeeper raises a sequence counter only by creating that many children
)

// aclDirs and aclOperations have the first release that knows each. An unknown operation stops
// Kafka's authorizer.
var (
	aclDirs       = map[string]Release{"/kafka-acl": "0.9", "/kafka-acl/TransactionalId": "0.11", "/kafka-acl/DelegationToken": "1.1", "/kafka-acl/User": "3.3", "/kafka-acl-extended": "2.0"}
	aclOperations = map[acl.Operation]Release{acl.DescribeConfigs: "0.11", acl.AlterConfigs: "0.11", acl.IdempotentWrite: "0.11", acl.CreateTokens: "3.3", acl.DescribeTokens: "3.3"}
)

func (p *planner) put(absolute string, n zkclient.Node) {
	if len(n.Data) > maxZnodeBytes {
		p.warn("znodes may exceed ZooKeeper's request limit", "raise jute.maxbuffer for ZooKeeper and Kafka first", absolute)
	}
	p.Znodes[absolute] = n
}

func (p *planner) putJSON(inChroot string, doc any) {
	data, _ := json.Marshal(doc) // only strings and integers
	p.put(p.Chroot+inChroot, zkclient.Node{Data: data})
}

// copyZnodes plans the persistent znodes. Each subtree returns to the side of the chroot that it came from.
func (p *planner) copyZnodes() {
	p.view.ZnodeChildren("/", func(name string, z *state.Znode) bool {
		top, prefix := "/"+name, ""
		_, had := p.Source.Znodes[top]
		switch {
		case ztree.Kafkas(top) || p.Source.InChroot[name]:
			prefix = p.Chroot
		case had || name == "zookeeper": // it is known to belong outside
		case p.Chroot != "" && z.Stat.Session() == 0: // in barnabas, both sides of the chroot are the same
			p.warn("new top-level znodes are written outside the chroot "+p.Chroot, "copy them into it if their clients use the chroot", top)
		}
		if name != "" {
			p.copyZnode(prefix, top, z)
		}
		return true
	})
}

func (p *planner) copyZnode(prefix, at string, z *state.Znode) {
	if z.Stat.Session() != 0 || !isCopied(at) {
		return
	}
	p.view.ZnodeChildren(at, func(name string, child *state.Znode) bool {
		p.copyZnode(prefix, path.Join(at, name), child)
		return true
	})
	n := zkclient.Node{Creates: z.Stat.Creates, Stat: zkclient.Stat{Czxid: int64(z.Stat.Czxid), Mzxid: int64(z.Stat.Mzxid), Mtime: z.Stat.Mtime, Aversion: z.Stat.Aversion}}
	n.Container, n.TTL = z.Stat.Lifetime()
	if !z.Null {
		n.Data = append([]byte{}, z.Data...)
	}
	for _, a := range z.ACL {
		n.ACL = append(n.ACL, jute.ACL(a))
	}
	old, had := p.Source.Znodes[at]
	switch {
	case !ztree.Kafkas(at) && n.Creates-old.Creates > maxCounterGap:
		p.warn("sequence counters are too far ahead to restore, so sequential names will repeat", "let their applications drain these znodes first", at)
	case had && bytes.Equal(old.Data, n.Data): // Kafka has run with it
	case !had && len(n.Data) == 0 && implicitDirectory(at):
		return
	case state.HoldsRights(at):
		n.Data = p.supportedACLs(at, n.Data)
		if n.Data == nil {
			return
		}
	case below(at, "/delegation_token/tokens") && !p.readsToken(n.Data):
		p.cannotHold("delegation tokens", path.Base(at))
		return
	}
	p.put(prefix+at, n)
}

// readsToken reports whether the release can load the znode of a delegation token.
func (p *planner) readsToken(data []byte) bool {
	switch {
	case p.Release.Before("1.1"):
		return false // it has no delegation tokens
	case p.Release.Before("3.3"):
		return bytes.Contains(data, []byte(`"version":1`)) // later versions came with KIP-373
	}
	return true
}

// implicitDirectory reports whether barnabas has a directory where Kafka may have none. Write
// creates it if it has children.
func implicitDirectory(at string) bool {
	if p := state.ParsePath(at); p.Group != "" {
		return p.Kind == state.PathGroupDir && (at == state.GroupDir(p.Group) || within(at, state.GroupDir(p.Group)+"/offsets"))
	}
	return state.IsRoot(at) || strings.HasPrefix(at, "/kafka-acl") || within(at, "/delegation_token")
}

// supportedACLs returns the data of an ACL znode without the entries that the release does not
// know, or nil if none is left.
func (p *planner) supportedACLs(at string, data []byte) []byte {
	entries, err := acl.Decode(data)
	if err != nil {
		p.block("ACL znodes are malformed and would stop Kafka's authorizer", "start barnabas and correct or delete them", at)
	}
	known := !within(at, acl.EscapedRoot)
	for dir, since := range aclDirs {
		if within(at, dir) && p.Release.Before(since) {
			known = false
		}
	}
	entries = slices.DeleteFunc(entries, func(e acl.Entry) bool {
		if known && !p.Release.Before(aclOperations[e.Operation]) {
			return false
		}
		what := "ACLs that deny access"
		if e.Allow {
			what = "ACLs that allow access"
		}
		p.cannotHold(what, e.Principal+" in "+at)
		return true
	})
	if len(entries) == 0 {
		return nil
	}
	return acl.Encode(entries)
}
