package kafkameta

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// This file plans the ACLs of Kafka's authorizer. It leaves out those that the release cannot hold, and blocks where
// Kafka would then admit a client that barnabas refuses. Besides an ACL that denies, that can be one that allows:
// with allow.everyone.if.no.acl.found, it closes its resources to all other clients.

const (
	authorizerKey    = "authorizer.class.name"
	allowEveryoneKey = "allow.everyone.if.no.acl.found"
	superUsersKey    = "super.users"

	firstAuthorizer Release = "0.9"
)

// aclTypes and aclOperations have the first release that knows each, unless all do. A release has no request that
// needs one which it does not know, and an unknown operation stops its authorizer.
var (
	aclTypes = map[kmsg.ACLResourceType]Release{
		acl.TransactionalID: "0.11",
		acl.DelegationToken: "1.1",
		acl.User:            "3.3",
	}
	aclOperations = map[acl.Operation]Release{
		acl.DescribeConfigs: "0.11",
		acl.AlterConfigs:    "0.11",
		acl.IdempotentWrite: "0.11",
		acl.CreateTokens:    "3.3",
		acl.DescribeTokens:  "3.3",
	}
)

// loadsACLs reports whether the release reads the ACLs in a znode when it starts.
func (p *planner) loadsACLs(at string) bool {
	if p.Release.Before(firstAuthorizer) {
		return false
	}
	for _, typ := range []kmsg.ACLResourceType{acl.Topic, acl.Group, acl.Cluster, acl.TransactionalID, acl.DelegationToken, acl.User} {
		for _, prefixed := range []bool{false, true} {
			if name, isBelow := strings.CutPrefix(at, acl.Pattern{Type: typ, Prefixed: prefixed}.Path()); isBelow {
				lacksPrefixes := prefixed && p.Release.Before("2.0")
				isNested := strings.Contains(name, "/") // Kafka lists only the children of each type's znode
				return !p.Release.Before(aclTypes[typ]) && !lacksPrefixes && !isNested
			}
		}
	}
	return false
}

// splitACLs divides the entries of a znode into those that the release enforces, and the others.
func (p *planner) splitACLs(at string, entries []acl.Entry) (held, dropped []acl.Entry) {
	isLoaded := p.loadsACLs(at)
	for _, e := range entries {
		if isLoaded && !p.Release.Before(aclOperations[e.Operation]) {
			held = append(held, e)
		} else {
			dropped = append(dropped, e)
		}
	}
	return held, dropped
}

// supportedACLs returns the data of an ACL znode with the entries that the release enforces, or nil if there is none.
func (p *planner) supportedACLs(at string, data []byte) []byte {
	entries, err := acl.Decode(data)
	lacksType := func(e acl.Entry) bool { return !strings.Contains(e.Principal, ":") }
	if err != nil || slices.ContainsFunc(entries, lacksType) {
		p.risk(malformedACLs, at)
		return nil
	}
	held, dropped := p.splitACLs(at, entries)
	for _, e := range dropped {
		what := "ACLs that deny access"
		if e.Allow {
			what = "ACLs that allow access"
		}
		p.cannotHold(what, e.Principal+" in "+at)
		p.droppedACLs[at] = true
	}
	if len(held) == 0 {
		return nil
	}
	for i := range held {
		held[i].Host = javaHost(held[i].Host)
	}
	return acl.Encode(held)
}

// javaHost writes an IPv6 address as Java does, because Kafka compares hosts as text.
func javaHost(host string) string {
	ip, err := netip.ParseAddr(host)
	if err != nil || ip.Unmap().Is4() || ip.Zone() != "" {
		return host
	}
	var groups []string
	for group := range slices.Chunk(ip.AsSlice(), 2) {
		groups = append(groups, fmt.Sprintf("%x", binary.BigEndian.Uint16(group)))
	}
	return strings.Join(groups, ":")
}

// requireSameAccess notes the ACL znodes without whose dropped entries Kafka would admit more clients.
func (p *planner) requireSameAccess() {
	policies := p.policies()
	if len(p.droppedACLs) == 0 || len(policies) == 0 {
		return
	}
	var dropped []acl.List
	held := map[acl.Pattern][]acl.Entry{}
	for _, list := range acl.FromZnodes(p.view).Chosen(aclFilter(kmsg.ACLResourceTypeAny, nil)) {
		at := list.Path()
		held[list.Pattern], list.Entries = p.splitACLs(at, list.Entries)
		if p.droppedACLs[at] && !p.Release.Before(aclTypes[list.Type]) {
			dropped = append(dropped, list)
		}
	}
	inKafka := acl.NewRules(held)
	for _, list := range dropped {
		opens := func(policy acl.Policy) bool { return p.opensAny(policy, inKafka, list) }
		if slices.ContainsFunc(policies, opens) {
			p.risk(openedResources, list.Path())
		}
	}
}

// policies returns the settings of the brokers' authorizers.
func (p *planner) policies() (all []acl.Policy) {
	for _, file := range p.distinctFiles() {
		if strings.TrimSpace(file[authorizerKey]) == "" {
			continue
		}
		policy := acl.Policy{Open: strings.EqualFold(strings.TrimSpace(file[allowEveryoneKey]), "true")}
		for user := range strings.SplitSeq(file[superUsersKey], ";") {
			policy.SuperUsers = append(policy.SuperUsers, strings.TrimSpace(user))
		}
		all = append(all, policy)
	}
	return all
}

// aclFilter selects the ACLs that apply to the resource with a name, or all of a type if name is nil.
func aclFilter(typ kmsg.ACLResourceType, name *string) *acl.Filter {
	return &acl.Filter{
		Type: typ, Name: name, Kind: kmsg.ACLResourcePatternTypeMatch,
		Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny,
	}
}

// opensAny reports whether the dropped entries of a pattern refuse a request that the rules in Kafka admit.
func (p *planner) opensAny(policy acl.Policy, inKafka *acl.Rules, dropped acl.List) bool {
	if p.Release.Before(firstAuthorizer) { // it admits everyone
		return true
	}
	denies := func(e acl.Entry) bool { return !e.Allow }
	if !policy.Open && !slices.ContainsFunc(dropped.Entries, denies) {
		return false
	}
	for _, name := range sampleNames(inKafka, dropped.Pattern) {
		var held []acl.Entry
		for _, list := range inKafka.Chosen(aclFilter(dropped.Type, &name)) {
			held = append(held, list.Entries...)
		}
		if p.opensResource(policy, held, dropped.Entries) {
			return true
		}
	}
	return false
}

// sampleNames returns a resource for each combination of rules that can apply within a pattern.
func sampleNames(rules *acl.Rules, pattern acl.Pattern) []string {
	const unlisted = "\x00" // no znode has it in its name
	isSingle := !pattern.Prefixed && pattern.Name != "*"
	if isSingle {
		return []string{pattern.Name}
	}
	prefix := ""
	if pattern.Prefixed {
		prefix = pattern.Name
	}
	names := []string{prefix + unlisted}
	for _, list := range rules.Chosen(aclFilter(pattern.Type, nil)) {
		switch {
		case !strings.HasPrefix(list.Name, prefix):
		case list.Prefixed:
			names = append(names, list.Name+unlisted)
		default:
			names = append(names, list.Name)
		}
	}
	return names
}

// opensResource reports whether a resource with the held entries admits a request that it refuses with the dropped ones too.
func (p *planner) opensResource(policy acl.Policy, held, dropped []acl.Entry) bool {
	resource := acl.Pattern{Type: acl.Topic, Name: "any"} // the entries decide alone
	inKafka := acl.NewRules(map[acl.Pattern][]acl.Entry{resource: held})
	inBarnabas := acl.NewRules(map[acl.Pattern][]acl.Entry{resource: slices.Concat(held, dropped)})
	for client := range sampleClients(held, dropped) {
		for op := acl.Read; op <= acl.DescribeTokens; op++ {
			admits := func(r *acl.Rules) bool { return policy.Allowed(r, client, op, resource.Type, resource.Name) }
			if !p.Release.Before(aclOperations[op]) && admits(inKafka) && !admits(inBarnabas) {
				return true
			}
		}
	}
	return false
}

// sampleClients returns a client that no entry names, and one for each dropped denial with each held entry. The
// wildcards stand for a principal and a host that only a wildcard matches.
func sampleClients(held, dropped []acl.Entry) map[acl.Client]bool {
	unnamed := acl.Client{Principal: "User:*", Host: "*"}
	clients := map[acl.Client]bool{unnamed: true}
	for _, denial := range dropped {
		if denial.Allow {
			continue
		}
		denied := acl.Client{Principal: denial.Principal, Host: denial.Host}
		clients[denied] = true
		for _, e := range held {
			client := denied
			if client.Principal == unnamed.Principal {
				client.Principal = e.Principal
			}
			if client.Host == unnamed.Host {
				client.Host = e.Host
			}
			clients[client] = true
		}
	}
	return clients
}
