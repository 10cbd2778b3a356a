package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var incrementalAlterConfigsAPI = register(44, 1, (*handlers).incrementalAlterConfigs, incrementalAlterConfigsRule)

var incrementalAlterConfigsRule = eachOf(func(r *kmsg.IncrementalAlterConfigsRequest) *[]kmsg.IncrementalAlterConfigsRequestResource {
	return &r.Resources
},
	func(a *aclChecker, _ *kmsg.IncrementalAlterConfigsRequest, r *kmsg.IncrementalAlterConfigsRequestResource) int16 {
		return a.refuses(configPermission(acl.AlterConfigs, r.ResourceType, r.ResourceName))
	}, func(resp *kmsg.IncrementalAlterConfigsResponse, r *kmsg.IncrementalAlterConfigsRequestResource, code int16) {
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
		resp.Resources = append(resp.Resources, out)
	})

// incrementalAlterConfigs changes individual settings, atomically per resource (KIP-339).
func (h *configHandlers) incrementalAlterConfigs(
	ctx context.Context,
	_ *call,
	req *kmsg.IncrementalAlterConfigsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	twice := appearsTwice(req.Resources, func(r *kmsg.IncrementalAlterConfigsRequestResource) resourceKey {
		return resourceKey{r.ResourceType, r.ResourceName}
	})
	largest := 0
	for _, r := range req.Resources {
		size := len(r.ResourceName)
		for _, c := range r.Configs {
			size += settingSize(c.Name, c.Value)
		}
		largest = max(largest, size)
	}
	resp.Resources = make([]kmsg.IncrementalAlterConfigsResponseResource, len(req.Resources))
	h.changeEach(ctx, len(req.Resources), h.configLimit(largest), func(ctx context.Context, i int) {
		r := &req.Resources[i]
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = r.ResourceType, r.ResourceName
		decide := func(row *state.Config, k *configKind) (*statepb.SetConfig, *fault) {
			if r.ResourceType == kmsg.ConfigResourceTypeGroupConfig && h.deps.Views.View().SidesSeparate(r.ResourceName) {
				return incrementsWithJoinedOffsets(row, k, r.Configs)
			}
			return increments(row, k, r.Configs)
		}
		var f *fault
		if twice[resourceKey{r.ResourceType, r.ResourceName}] {
			f = faultOf(kerr.InvalidRequest, "duplicate resource in the request")
		} else if r.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
			f = h.alterLoggers(ctx, r, req.ValidateOnly)
		} else {
			f = h.alterResource(ctx, r.ResourceType, r.ResourceName, req.ValidateOnly, decide)
		}
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		resp.Resources[i] = out
	})
	return resp
}

// alterTries limits the attempts when a configuration is modified concurrently.
const alterTries = 5

// alterResource updates a resource's configuration by compare-and-set. decide derives the command
// from the current configuration.
// Its configKind maps the resource to a row, and validates the values (accept).
func (h *configHandlers) alterResource(ctx context.Context, typ kmsg.ConfigResourceType, name string, validateOnly bool,
	decide func(*state.Config, *configKind) (*statepb.SetConfig, *fault)) *fault {
	k, ok := configKinds[typ]
	if !ok {
		return faultOf(kerr.InvalidRequest, fmt.Sprintf("this request does not support configuration resource type %d", typ))
	}
	for range alterTries {
		v := h.deps.Views.View()
		if f := k.exists(v, name); f != nil {
			return f
		}
		entity := name
		if k.row != nil {
			entity = k.row(name)
		}
		row, ok := v.Config(k.entity, entity)
		if !ok {
			row = &state.Config{}
		}
		cmd, f := decide(row, k)
		if f == nil && typ == kmsg.ConfigResourceTypeBroker {
			f = checkBrokerScope(entity, cmd.Entries)
		}
		if f == nil && typ == kmsg.ConfigResourceTypeTopic {
			f = h.checkTiering(v, name, row, configAfter(row, cmd))
		}
		if f == nil && typ == kmsg.ConfigResourceTypeGroupConfig {
			f = h.checkGroupTimeouts(configAfter(row, cmd))
		}
		if f != nil || validateOnly {
			return f
		}
		// An existing row must still have the version that was validated. A missing one has no version to
		// compare, and -1 makes the write unconditional.
		cmd.Type, cmd.Name, cmd.ZnodeVersion = k.entity, entity, -1
		if ok {
			cmd.ExistsOnly, cmd.ZnodeVersion = true, row.Stat.Version
		}
		r, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: cmd}})
		if err != nil || r.Code != statepb.Code_BAD_VERSION && r.Code != statepb.Code_NO_NODE {
			return resultFault(r, err)
		}
	}
	return faultOf(kerr.InvalidRequest, "the configuration was modified concurrently; retry the request")
}

// increments validates the operations and converts them to a SetConfig command.
func increments(
	row *state.Config,
	k *configKind,
	ops []kmsg.IncrementalAlterConfigsRequestResourceConfig,
) (*statepb.SetConfig, *fault) {
	cmd := &statepb.SetConfig{}
	set := map[string]string{}
	twice := appearsTwice(ops, func(o *kmsg.IncrementalAlterConfigsRequestResourceConfig) string { return o.Name })
	for i := range ops {
		name := ops[i].Name
		if twice[name] {
			return nil, faultOf(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		if ops[i].Op == kmsg.IncrementalAlterConfigOpDelete {
			cmd.Entries = append(cmd.Entries, &statepb.ConfigEntry{Name: name, Remove: true})
			continue
		}
		value, f := increment(row, k, &ops[i])
		if f != nil {
			return nil, f
		}
		set[name] = value
	}
	all := map[string]string{}
	for _, kv := range row.Entries {
		all[kv.Name] = kv.Value
	}
	for _, e := range cmd.Entries {
		delete(all, e.Name)
	}
	if f := k.accept(set, all); f != nil {
		return nil, f
	}
	cmd.Entries = append(cmd.Entries, protoEntries(set)...)
	return cmd, nil
}

// maxListItemsPerOp limits the items of one APPEND or SUBTRACT, since each costs a linear search.
const maxListItemsPerOp = 1000

// increment returns a setting's value after a SET, APPEND or SUBTRACT.
func increment(row *state.Config, k *configKind, op *kmsg.IncrementalAlterConfigsRequestResourceConfig) (string, *fault) {
	if op.Value == nil {
		return "", nullValueFault(op.Name)
	}
	if op.Op == kmsg.IncrementalAlterConfigOpSet {
		return *op.Value, nil
	}
	if op.Op != kmsg.IncrementalAlterConfigOpAppend && op.Op != kmsg.IncrementalAlterConfigOpSubtract {
		return "", faultOf(kerr.InvalidConfig, fmt.Sprintf(
			"operation %d is not valid for configuration %s; use SET, DELETE, APPEND or SUBTRACT",
			op.Op, clip(op.Name)))
	}
	def, ok := k.setting(op.Name)
	if !ok || def.Type != setting.List {
		return "", faultOf(kerr.InvalidConfig, fmt.Sprintf("Can't %s to key %s because its type is not LIST.", op.Op, clip(op.Name)))
	}
	if strings.Count(*op.Value, ",") >= maxListItemsPerOp {
		return "", faultOf(kerr.InvalidConfig, fmt.Sprintf(
			"one operation can append or subtract at most %d items of configuration %s",
			maxListItemsPerOp, clip(op.Name)))
	}
	now, ok := row.Get(op.Name)
	if !ok {
		now = def.Default
	}
	items := setting.ListItems(now)
	for _, item := range setting.ListItems(*op.Value) {
		at := slices.Index(items, item)
		switch {
		case op.Op == kmsg.IncrementalAlterConfigOpAppend && at < 0:
			items = append(items, item)
		case op.Op == kmsg.IncrementalAlterConfigOpSubtract && at >= 0:
			items = slices.Delete(items, at, at+1)
		}
	}
	value := strings.Join(items, ",")
	// A list that an earlier release has stored may be above the limit, and must be able to shrink.
	if len(value) > state.MaxText && len(value) > len(now) {
		return "", faultOf(kerr.InvalidConfig, fmt.Sprintf(
			"configuration %s would have %d bytes, but at most %d are allowed; use fewer items, or * for all throttled replicas",
			op.Name, len(value), state.MaxText))
	}
	return value, nil
}

func nullValueFault(key string) *fault {
	return faultOf(kerr.InvalidRequest, "Null value not supported for : "+clip(key))
}
