package request

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// resourceTypes maps user-facing names to ACL resource types.
var resourceTypes = map[string]kmsg.ACLResourceType{
	"topic":            kmsg.ACLResourceTypeTopic,
	"group":            kmsg.ACLResourceTypeGroup,
	"cluster":          kmsg.ACLResourceTypeCluster,
	"transactional-id": kmsg.ACLResourceTypeTransactionalId,
	"user":             kmsg.ACLResourceTypeUser,
}

// ResourceTypes lists the names of the ACL resource types.
var ResourceTypes = slices.Sorted(maps.Keys(resourceTypes))

// Operations lists the names of the ACL operations.
var Operations = []string{
	"all", "read", "write", "create", "delete", "alter", "describe", "cluster-action", "describe-configs",
	"alter-configs", "idempotent-write",
}

const theCluster = "kafka-cluster"

// Rule is a set of ACL bindings for one principal, host and resource, with one binding per
// operation.
type Rule struct {
	Principal, Host string
	Prefixed        bool // the resource name is a prefix pattern

	operations []kmsg.ACLOperation
	typ        kmsg.ACLResourceType
	name       string
}

// Parse fills r from user input. operations is comma-separated, and the cluster resource needs no
// name.
func (r *Rule) Parse(principal, operations, typ, name string) error {
	if r.Principal = principal; !strings.Contains(principal, ":") {
		return fmt.Errorf("%q is not a principal: use User:%s", principal, principal)
	}
	r.operations = nil
	for word := range strings.SplitSeq(operations, ",") {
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

// Len returns the number of bindings.
func (r *Rule) Len() int { return len(r.operations) }

func (r *Rule) pattern() kmsg.ACLResourcePatternType {
	if r.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// Add builds a request that creates the bindings as ALLOW or DENY.
func (r *Rule) Add(permission kmsg.ACLPermissionType) *kmsg.CreateACLsRequest {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, op := range r.operations {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{ResourceType: r.typ, ResourceName: r.name, ResourcePatternType: r.pattern(),
			Principal: r.Principal, Host: r.Host, Operation: op, PermissionType: permission})
	}
	return req
}

// Delete builds a request that deletes the ALLOW or DENY bindings, or both with
// ACLPermissionTypeAny.
func (r *Rule) Delete(permission kmsg.ACLPermissionType) *kmsg.DeleteACLsRequest {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, op := range r.operations {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: r.typ, ResourceName: &r.name, ResourcePatternType: r.pattern(),
			Principal: &r.Principal, Host: &r.Host, Operation: op, PermissionType: permission})
	}
	return req
}

// Word converts a Kafka enum name such as ALTER_CONFIGS to its user-facing form, alter-configs.
func Word(name fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(name.String()), "_", "-")
}
