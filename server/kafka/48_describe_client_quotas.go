package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

var describeClientQuotasAPI = register(48, 1, (*handlers).describeClientQuotas, clusterRule(acl.DescribeConfigs))

// Quota entity types on the wire.
const (
	quotaUser   = "user"
	quotaClient = "client-id"
	quotaIP     = "ip"
)

// entityField returns the field of e for an entity type, or nil if the type is unknown.
func entityField(e *quota.Entity, typ string) *string {
	switch typ {
	case quotaUser:
		return &e.User
	case quotaClient:
		return &e.Client
	case quotaIP:
		return &e.IP
	}
	return nil
}

// describeClientQuotas lists the quotas of entities that match every filter component (KIP-546).
func (h *configHandlers) describeClientQuotas(_ context.Context, _ *call, req *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	if f := checkQuotaFilter(req); f != nil {
		resp.ErrorCode, resp.ErrorMessage = f.codeAndMessage()
		return resp
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	h.throttle.quotas().Each(func(e quota.Entity, rates map[quota.Kind]float64) {
		if !matches(req, e) {
			return
		}
		out := kmsg.NewDescribeClientQuotasResponseEntry()
		for _, typ := range []string{quotaClient, quotaIP, quotaUser} {
			if name := entityField(&e, typ); *name != "" {
				out.Entity = append(out.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: typ, Name: nameOrDefault(name)})
			}
		}
		for _, kind := range slices.Sorted(maps.Keys(rates)) {
			out.Values = append(out.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: string(kind), Value: rates[kind]})
		}
		resp.Entries = append(resp.Entries, out)
	})
	slices.SortFunc(resp.Entries, func(a, b kmsg.DescribeClientQuotasResponseEntry) int {
		return slices.Compare(entityNames(a), entityNames(b))
	})
	return resp
}

func entityNames(e kmsg.DescribeClientQuotasResponseEntry) (names []string) {
	for _, p := range e.Entity {
		names = append(names, p.Type)
		if p.Name != nil {
			names = append(names, *p.Name)
		}
	}
	return names
}

func nameOrDefault(name *string) *string {
	if *name == quota.Default {
		return nil
	}
	return new(quota.NameOf(*name))
}

func checkQuotaFilter(req *kmsg.DescribeClientQuotasRequest) *fault {
	seen := map[string]bool{}
	for _, c := range req.Components {
		switch {
		case c.EntityType == "":
			return faultOf(kerr.InvalidRequest, "the quota entity type must not be empty")
		case entityField(&quota.Entity{}, c.EntityType) == nil:
			return faultOf(kerr.UnsupportedVersion, fmt.Sprintf("unsupported quota entity type %s", clip(c.EntityType)))
		case seen[c.EntityType]:
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("duplicate entity type %s in the filter", c.EntityType))
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil) ||
			c.MatchType > kmsg.QuotasMatchTypeAny ||
			c.MatchType < 0:
			return faultOf(kerr.InvalidRequest, fmt.Sprintf(
				"match type %d is invalid; an exact match requires a name, and other match types must not have one",
				c.MatchType))
		}
		seen[c.EntityType] = true
	}
	if seen[quotaIP] && len(seen) > 1 {
		return faultOf(kerr.InvalidRequest,
			"Invalid entity filter component combination: an ip entity cannot be combined with a user or client-id entity")
	}
	return nil
}

// matches reports whether e satisfies every component of a valid filter. A strict filter also requires that e
// has no other component.
func matches(req *kmsg.DescribeClientQuotasRequest, e quota.Entity) bool {
	for _, c := range req.Components {
		name := entityField(&e, c.EntityType)
		switch {
		case *name == "",
			c.MatchType == kmsg.QuotasMatchTypeExact && *name != quota.Named(*c.Match),
			c.MatchType == kmsg.QuotasMatchTypeDefault && *name != quota.Default:
			return false
		}
		*name = "" // leaves only unmatched fields for the strict check
	}
	return !req.Strict || e == quota.Entity{}
}
