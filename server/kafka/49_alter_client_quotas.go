package kafka

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

var alterClientQuotasAPI = register(49, 1, (*handlers).alterClientQuotas, alterClientQuotasRule)

var alterClientQuotasRule = wholeRequest(func(a *aclChecker, _ *kmsg.AlterClientQuotasRequest) int16 {
	return a.refuses(onCluster(acl.AlterConfigs))
},
	func(r *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse, code int16) {
		for _, e := range r.Entries {
			out := kmsg.NewAlterClientQuotasResponseEntry()
			out.ErrorCode = code
			for _, p := range e.Entity {
				out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name})
			}
			resp.Entries = append(resp.Entries, out)
		}
	})

// alterClientQuotas sets and removes quotas (KIP-546).
func (h *configHandlers) alterClientQuotas(ctx context.Context, _ *call, req *kmsg.AlterClientQuotasRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	resp.Entries = make([]kmsg.AlterClientQuotasResponseEntry, len(req.Entries))
	twice := appearsTwice(req.Entries, func(a *kmsg.AlterClientQuotasRequestEntry) quota.Entity {
		e, _ := quotaEntity(a.Entity)
		return e
	})
	largest := 0
	for _, e := range req.Entries {
		size := 0
		for _, p := range e.Entity {
			size += settingSize(p.Type, p.Name)
		}
		largest = max(largest, size)
	}
	h.changeEach(ctx, len(req.Entries), h.configLimit(largest), func(ctx context.Context, i int) {
		out := kmsg.NewAlterClientQuotasResponseEntry()
		for _, p := range req.Entries[i].Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name})
		}
		out.ErrorCode, out.ErrorMessage = h.alterQuotas(ctx, &req.Entries[i], twice, req.ValidateOnly).codeAndMessage()
		resp.Entries[i] = out
	})
	return resp
}

func (h *configHandlers) alterQuotas(
	ctx context.Context,
	asked *kmsg.AlterClientQuotasRequestEntry,
	twice map[quota.Entity]bool,
	validateOnly bool,
) *fault {
	e, f := quotaEntity(asked.Entity)
	if f != nil {
		return f
	}
	if twice[e] {
		return faultOf(kerr.InvalidRequest, "duplicate quota entity in the request")
	}
	cmd := &statepb.SetConfig{ZnodeVersion: -1}
	cmd.Type, cmd.Name = e.Row()
	for _, op := range asked.Ops {
		entry := &statepb.ConfigEntry{Name: op.Key, Remove: op.Remove}
		if !op.Remove {
			entry.Value = strconv.FormatFloat(op.Value, 'f', -1, 64)
		}
		if why := quota.Check(e, quota.Kind(op.Key), op.Value, op.Remove); why != "" {
			return faultOf(kerr.InvalidRequest, why)
		}
		cmd.Entries = append(cmd.Entries, entry)
	}
	if validateOnly {
		return nil
	}
	return resultFault(h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: cmd}}))
}

// quotaEntity parses and validates the entity of a request entry.
func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) (e quota.Entity, f *fault) {
	for _, p := range parts {
		to := entityField(&e, p.Type)
		switch {
		case to == nil:
			return e, faultOf(kerr.InvalidRequest, fmt.Sprintf("unsupported quota entity type %s", clip(p.Type)))
		case *to != "":
			return e, faultOf(kerr.InvalidRequest, fmt.Sprintf("%s is specified more than once", p.Type))
		case p.Name == nil:
			*to = quota.Default
		case *p.Name == "":
			return e, faultOf(kerr.InvalidRequest, fmt.Sprintf("the %s name must not be empty", p.Type))
		default:
			*to = quota.Named(*p.Name)
		}
	}
	switch addr, err := netip.ParseAddr(e.IP); {
	case e == quota.Entity{}:
		return e, faultOf(kerr.InvalidRequest, "the quota entity must not be empty")
	case e.IP == "":
	case e.User != "" || e.Client != "":
		return e, faultOf(kerr.InvalidRequest,
			"Invalid quota entity combination: an ip entity cannot be combined with a user or client-id entity")
	case e.IP == quota.Default:
	case err != nil:
		return e, faultOf(kerr.InvalidRequest, fmt.Sprintf("%s is not a valid IP address", clip(quota.NameOf(e.IP))))
	default:
		e.IP = addr.Unmap().String()
	}
	return e, nil
}
