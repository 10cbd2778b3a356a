// Package acl decides what a client may do, by access control lists as Kafka has them (KIP-11, KIP-290).
//
// The lists are znodes, where ZooKeeper's Kafka kept them and its tools still look: /kafka-acl has those for one name or for all ("*"),
// /kafka-acl-extended/prefixed those for names that begin in some way.
package acl

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Operation is what somebody does with a resource.
type Operation = kmsg.ACLOperation

// Types of resources and operations, as they are in requests.
const (
	Topic           = kmsg.ACLResourceTypeTopic
	Group           = kmsg.ACLResourceTypeGroup
	Cluster         = kmsg.ACLResourceTypeCluster
	TransactionalID = kmsg.ACLResourceTypeTransactionalId
	DelegationToken = kmsg.ACLResourceTypeDelegationToken // by its id
	User            = kmsg.ACLResourceTypeUser            // by his principal: whose tokens somebody else makes or sees

	All             = kmsg.ACLOperationAll
	Read            = kmsg.ACLOperationRead
	Write           = kmsg.ACLOperationWrite
	Create          = kmsg.ACLOperationCreate
	Delete          = kmsg.ACLOperationDelete
	Alter           = kmsg.ACLOperationAlter
	Describe        = kmsg.ACLOperationDescribe
	ClusterAction   = kmsg.ACLOperationClusterAction
	DescribeConfigs = kmsg.ACLOperationDescribeConfigs
	AlterConfigs    = kmsg.ACLOperationAlterConfigs
	IdempotentWrite = kmsg.ACLOperationIdempotentWrite
	CreateTokens    = kmsg.ACLOperationCreateTokens
	DescribeTokens  = kmsg.ACLOperationDescribeTokens
)

// Pattern is what a list is for.
type Pattern struct {
	Type     kmsg.ACLResourceType
	Name     string // "*" of a literal pattern is every name
	Prefixed bool   // every name that begins so
}

// Entry is one line of a list.
type Entry struct {
	Principal string // such as User:alice; User:* is everybody
	Host      string // an address; * is every one
	Operation kmsg.ACLOperation
	Allow     bool // or deny
}

// ClusterName is the name of the one resource of type cluster.
const ClusterName = "kafka-cluster"

const (
	wildcard = "*"
	everyone = "User:*"
)

// Rules are all lists as they were at one time. They do not change.
type Rules struct {
	lists   map[Pattern][]Entry
	lengths []int    // of the names of prefixed patterns, each once
	Faults  []string // znodes that cannot be read: they deny everything that they are for
}

// NewRules makes rules of lists. An empty list is none.
func NewRules(lists map[Pattern][]Entry) *Rules {
	r := &Rules{lists: lists}
	for p, entries := range lists {
		if len(entries) == 0 {
			delete(lists, p)
		} else if p.Prefixed && !slices.Contains(r.lengths, len(p.Name)) {
			r.lengths = append(r.lengths, len(p.Name))
		}
	}
	return r
}

// about calls fn for each list that is for a resource, until it returns false.
func (r *Rules) eachMatching(typ kmsg.ACLResourceType, name string, fn func([]Entry) bool) {
	look := func(p Pattern) bool {
		entries, ok := r.lists[p]
		return !ok || fn(entries)
	}
	if !look(Pattern{Type: typ, Name: name}) || name != wildcard && !look(Pattern{Type: typ, Name: wildcard}) {
		return
	}
	for _, n := range r.lengths {
		if n <= len(name) && !look(Pattern{Type: typ, Name: name[:n], Prefixed: true}) {
			return
		}
	}
}

// Policy is what the lists do not say.
type Policy struct {
	SuperUsers []string // principals that may do everything
	Open       bool     // what no list is for everybody may do
}

// Client is who asks.
type Client struct{ Principal, Host string }

func (e *Entry) matchesClient(c Client) bool {
	return (e.Principal == c.Principal || e.Principal == everyone) && (e.Host == c.Host || e.Host == wildcard || sameIPv6(e.Host, c.Host))
}

// sameIPv6 says that two texts are one address. Java writes 0:0:0:0:0:0:0:1 where Go writes ::1.
func sameIPv6(a, b string) bool {
	if !strings.Contains(a, ":") || !strings.Contains(b, ":") {
		return false
	}
	x, err := netip.ParseAddr(a)
	y, _ := netip.ParseAddr(b)
	return err == nil && x == y
}

// covers says whether an entry speaks of an operation. Who is allowed to use something may also see it; who is denied to may still do that.
func (e *Entry) covers(op kmsg.ACLOperation) bool {
	if e.Operation == op || e.Operation == All {
		return true
	}
	if !e.Allow {
		return false
	}
	switch op {
	case Describe:
		switch e.Operation {
		case Read, Write, Delete, Alter:
			return true
		}
	case DescribeConfigs:
		return e.Operation == AlterConfigs
	}
	return false
}

// Allowed decides. One entry that denies outweighs all that allow.
func (p *Policy) Allowed(r *Rules, c Client, op kmsg.ACLOperation, typ kmsg.ACLResourceType, name string) bool {
	if p.Super(c) {
		return true
	}
	listed, allowed, denied := false, false, false
	r.eachMatching(typ, name, func(entries []Entry) bool {
		listed = true
		for i := range entries {
			if e := &entries[i]; e.covers(op) && e.matchesClient(c) {
				allowed, denied = allowed || e.Allow, denied || !e.Allow
			}
		}
		return !denied
	})
	return !denied && (allowed || !listed && p.Open)
}

// AllowedSomewhere says whether there may be a resource of a type on which a client may do something: an idempotent producer needs no more than one
// topic to write to (KIP-679).
func (p *Policy) AllowedSomewhere(r *Rules, c Client, op kmsg.ACLOperation, typ kmsg.ACLResourceType) bool {
	if p.Super(c) {
		return true
	}
	denied := func(pattern Pattern) bool {
		return slices.ContainsFunc(r.lists[pattern], func(e Entry) bool { return !e.Allow && e.covers(op) && e.matchesClient(c) })
	}
	if denied(Pattern{Type: typ, Name: wildcard}) {
		return false
	}
	if p.Open {
		return true
	}
	for pattern, entries := range r.lists {
		if pattern.Type != typ || !slices.ContainsFunc(entries, func(e Entry) bool { return e.Allow && e.covers(op) && e.matchesClient(c) }) {
			continue
		}
		if pattern.Name == wildcard && !pattern.Prefixed {
			return true
		}
		over := !pattern.Prefixed && denied(pattern)
		for _, n := range r.lengths {
			over = over || n <= len(pattern.Name) && denied(Pattern{Type: typ, Name: pattern.Name[:n], Prefixed: true})
		}
		if !over {
			return true
		}
	}
	return false
}

// Need is a right to do something. Without a name it is for any resource of the type; the zero Need is to be a super user.
type Need struct {
	Operation kmsg.ACLOperation
	Type      kmsg.ACLResourceType
	Name      string
}

// OnCluster is a need for the cluster.
func OnCluster(op kmsg.ACLOperation) Need { return Need{op, Cluster, ClusterName} }

func (n Need) String() string {
	if n == (Need{}) {
		return "membership in super.users"
	}
	return strings.TrimRight(operationNames[n.Operation]+" on "+typeNames[n.Type]+" "+n.Name, " ")
}

// Super says whether a client may do everything.
func (p *Policy) Super(c Client) bool { return slices.Contains(p.SuperUsers, c.Principal) }

// Has says whether a client has a right.
func (p *Policy) Has(r *Rules, c Client, n Need) bool {
	switch {
	case n == Need{}:
		return p.Super(c)
	case n.Name == "":
		return p.AllowedSomewhere(r, c, n.Operation, n.Type)
	}
	return p.Allowed(r, c, n.Operation, n.Type, n.Name)
}
