package request

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// resourceTypes are what there are rights to. There is one cluster, which needs no name.
var resourceTypes = map[string]kmsg.ACLResourceType{"topic": kmsg.ACLResourceTypeTopic, "group": kmsg.ACLResourceTypeGroup, "cluster": kmsg.ACLResourceTypeCluster,
	"transactional-id": kmsg.ACLResourceTypeTransactionalId, "user": kmsg.ACLResourceTypeUser}

// ResourceTypes are what there are rights to.
var ResourceTypes = slices.Sorted(maps.Keys(resourceTypes))

// Operations are what one may be allowed to do.
var Operations = []string{"all", "read", "write", "create", "delete", "alter", "describe", "cluster-action", "describe-configs", "alter-configs", "idempotent-write"}

const theCluster = "kafka-cluster"

// Rule is what access control lists say: who, from where, what, with what.
type Rule struct {
	Principal, Host string
	Prefixed        bool // for all names that begin with this one

	operations []kmsg.ACLOperation
	typ        kmsg.ACLResourceType
	name       string
}

// Parse reads who may do what (read,write) with what.
func (r *Rule) Parse(principal, operations, typ, name string) error {
	if r.Principal = principal; !strings.Contains(principal, ":") {
		return fmt.Errorf("%q is not a principal: use User:%s", principal, principal)
	}
	r.operations = nil
	for _, word := range strings.Split(operations, ",") {
		op, err := kmsg.ParseACLOperation(strings.TrimSpace(word))
		if err != nil || op <= kmsg.ACLOperationAny {
			return fmt.Errorf("unknown operation %q", word)
		}
		r.operations = append(r.operations, op)
	}
	var known bool
	switch r.typ, known = resourceTypes[typ]; {
	case !known:
		return fmt.Errorf("%q is not one of %s", typ, strings.Join(ResourceTypes, ", "))
	case r.typ == kmsg.ACLResourceTypeCluster && name == "":
		name = theCluster
	case name == "":
		return fmt.Errorf("the %s name is required; * matches any", typ)
	}
	r.name = name
	return nil
}

// Len is how many rights it is about.
func (r *Rule) Len() int { return len(r.operations) }

func (r *Rule) pattern() kmsg.ACLResourcePatternType {
	if r.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// Add has lists allow it, or deny it.
func (r *Rule) Add(permission kmsg.ACLPermissionType) *kmsg.CreateACLsRequest {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, op := range r.operations {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{ResourceType: r.typ, ResourceName: r.name, ResourcePatternType: r.pattern(),
			Principal: r.Principal, Host: r.Host, Operation: op, PermissionType: permission})
	}
	return req
}

// Delete takes back what allows it, or what denies it; ACLPermissionTypeAny: both.
func (r *Rule) Delete(permission kmsg.ACLPermissionType) *kmsg.DeleteACLsRequest {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, op := range r.operations {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: r.typ, ResourceName: &r.name, ResourcePatternType: r.pattern(),
			Principal: &r.Principal, Host: &r.Host, Operation: op, PermissionType: permission})
	}
	return req
}

// Word is how people write one of Kafka's names, such as ALTER_CONFIGS.
func Word(name fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(name.String()), "_", "-")
}
