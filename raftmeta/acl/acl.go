// Package acl evaluates Kafka ACLs (KIP-11, KIP-290). Rules maps each resource Pattern to its
// entries, and Policy checks a Client against them. A deny overrides any allow, and an unparsable
// ACL denies access to all but super users. Rules is immutable and safe for concurrent use.
//
// ACLs are stored in the znodes that ZooKeeper-based Kafka and its tools use: /kafka-acl for
// literal patterns, and /kafka-acl-extended/prefixed for prefixed ones. See also EscapedRoot.
package acl

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Operation is a Kafka ACL operation.
type Operation = kmsg.ACLOperation

// Resource types and operations, with their wire values.
const (
	Topic           = kmsg.ACLResourceTypeTopic
	Group           = kmsg.ACLResourceTypeGroup
	Cluster         = kmsg.ACLResourceTypeCluster
	TransactionalID = kmsg.ACLResourceTypeTransactionalId
	DelegationToken = kmsg.ACLResourceTypeDelegationToken // named by token ID
	User            = kmsg.ACLResourceTypeUser            // named by the principal that owns the tokens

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

// Pattern selects the resources to which an ACL applies.
type Pattern struct {
	Type     kmsg.ACLResourceType
	Name     string // a literal "*" matches every name
	Prefixed bool   // Name is a prefix
}

// Entry is an access control entry.
type Entry struct {
	Principal string // such as User:alice; User:* is everybody
	Host      string // an IP address, or * for any
	Operation kmsg.ACLOperation
	Allow     bool // or deny
}

// ClusterName is the name of the one resource of type cluster.
const ClusterName = "kafka-cluster"

const (
	wildcard = "*"
	everyone = "User:*"
)

// Rules is an immutable snapshot of all ACLs.
type Rules struct {
	lists   map[Pattern][]Entry
	lengths []int    // distinct name lengths of the prefixed patterns
	Faults  []string // unparsable znodes, which deny all access to their resources
}

// NewRules takes ownership of lists and drops the empty ones.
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

// eachMatching calls fn with the entries of each pattern that matches a resource, until fn returns
// false.
func (r *Rules) eachMatching(typ kmsg.ACLResourceType, name string, fn func([]Entry) bool) {
	visit := func(p Pattern) (more bool) {
		entries, listed := r.lists[p]
		return !listed || fn(entries)
	}
	more := visit(Pattern{Type: typ, Name: name})
	if more && name != wildcard {
		more = visit(Pattern{Type: typ, Name: wildcard})
	}
	for _, n := range r.lengths {
		if more && n <= len(name) {
			more = visit(Pattern{Type: typ, Name: name[:n], Prefixed: true})
		}
	}
}

// Policy holds the authorization settings from the broker's configuration.
type Policy struct {
	SuperUsers []string // principals that may do everything
	Open       bool     // allow.everyone.if.no.acl.found
}

// Client identifies the sender of a request.
type Client struct{ Principal, Host string }

func (e *Entry) appliesTo(c Client, op kmsg.ACLOperation) bool {
	return e.covers(op) && e.matchesClient(c)
}

func (e *Entry) matchesClient(c Client) bool {
	if e.Principal != c.Principal && e.Principal != everyone {
		return false
	}
	return e.Host == c.Host || e.Host == wildcard || sameIPv6(e.Host, c.Host)
}

// sameIPv6 reports whether a and b are the same address. Java writes ::1 as 0:0:0:0:0:0:0:1.
func sameIPv6(a, b string) bool {
	if !strings.Contains(a, ":") || !strings.Contains(b, ":") {
		return false
	}
	x, err := netip.ParseAddr(a)
	y, _ := netip.ParseAddr(b)
	return err == nil && x == y
}

// covers reports whether the entry applies to op. Only allow entries imply Describe or
// DescribeConfigs.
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

// ResourceName returns the name by which ACLs match a resource. For a group with an alias that is its ID, as in
// Kafka, so that the alias neither gains nor escapes an ACL.
func ResourceName(typ kmsg.ACLResourceType, name string) string {
	if typ == Group {
		return state.GroupID(name)
	}
	return name
}

// Allowed reports whether c may perform op on a resource. A deny overrides any allow.
func (p *Policy) Allowed(r *Rules, c Client, op kmsg.ACLOperation, typ kmsg.ACLResourceType, name string) bool {
	if p.Super(c) {
		return true
	}
	var hasACL, allowed, denied bool
	r.eachMatching(typ, ResourceName(typ, name), func(entries []Entry) bool {
		hasACL = true
		for i := range entries {
			switch e := &entries[i]; {
			case !e.appliesTo(c, op):
			case e.Allow:
				allowed = true
			default:
				denied = true
			}
		}
		return !denied
	})
	if !hasACL {
		return p.Open
	}
	return allowed && !denied
}

// AllowedSomewhere reports whether c may perform op on at least one possible resource of a type. An
// idempotent producer only needs Write on some topic (KIP-679).
func (p *Policy) AllowedSomewhere(r *Rules, c Client, op kmsg.ACLOperation, typ kmsg.ACLResourceType) bool {
	if p.Super(c) {
		return true
	}
	everything := Pattern{Type: typ, Name: wildcard}
	if r.denies(everything, c, op) {
		return false
	}
	someResourceLacksACL := len(r.lists[everything]) == 0
	if p.Open && someResourceLacksACL {
		return true
	}
	for pattern := range r.lists {
		if pattern.Type != typ || !r.allows(pattern, c, op) {
			continue
		}
		if pattern == everything || !r.deniesAllOf(pattern, c, op) {
			return true
		}
	}
	return false
}

// allows reports whether an entry of exactly this pattern allows c to perform op.
func (r *Rules) allows(p Pattern, c Client, op kmsg.ACLOperation) bool {
	return slices.ContainsFunc(r.lists[p], func(e Entry) bool { return e.Allow && e.appliesTo(c, op) })
}

// denies reports whether an entry of exactly this pattern denies op to c.
func (r *Rules) denies(p Pattern, c Client, op kmsg.ACLOperation) bool {
	return slices.ContainsFunc(r.lists[p], func(e Entry) bool { return !e.Allow && e.appliesTo(c, op) })
}

// deniesAllOf reports whether op is denied to c on every resource that p matches, by p itself or by
// a prefix of its name. It ignores the wildcard.
func (r *Rules) deniesAllOf(p Pattern, c Client, op kmsg.ACLOperation) bool {
	if !p.Prefixed && r.denies(p, c, op) {
		return true
	}
	return slices.ContainsFunc(r.lengths, func(n int) bool {
		return n <= len(p.Name) && r.denies(Pattern{Type: p.Type, Name: p.Name[:n], Prefixed: true}, c, op)
	})
}

// Need is a required permission. An empty Name means any resource of the type, and the zero Need
// requires a super user.
type Need struct {
	Operation kmsg.ACLOperation
	Type      kmsg.ACLResourceType
	Name      string
}

// OnCluster returns the Need for op on the cluster resource.
func OnCluster(op kmsg.ACLOperation) Need { return Need{op, Cluster, ClusterName} }

func (n Need) String() string {
	if n == (Need{}) {
		return "membership in super.users"
	}
	name := ResourceName(n.Type, n.Name)
	if name != n.Name { // it is empty, or has a NUL
		name = strconv.Quote(name)
	}
	return strings.TrimRight(operationNames[n.Operation]+" on "+typeNames[n.Type]+" "+name, " ")
}

// Super reports whether c is a super user.
func (p *Policy) Super(c Client) bool { return slices.Contains(p.SuperUsers, c.Principal) }

// Has reports whether c has permission n.
func (p *Policy) Has(r *Rules, c Client, n Need) bool {
	switch {
	case n == Need{}:
		return p.Super(c)
	case n.Name == "":
		return p.AllowedSomewhere(r, c, n.Operation, n.Type)
	}
	return p.Allowed(r, c, n.Operation, n.Type, n.Name)
}
