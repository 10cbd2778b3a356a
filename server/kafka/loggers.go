package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Loggers are the log levels of this broker's process (KIP-412). Changes are not persisted. Any
// goroutine may call its methods.
type Loggers interface {
	// Levels returns the Log4j level name of every logger, including "root".
	Levels() map[string]string
	// Alter sets levels and makes the loggers in reset follow the root logger. It changes nothing if
	// a logger or level is unknown.
	Alter(set map[string]string, reset []string, validateOnly bool) error
}

func (h *configHandlers) requireLoggers(name string) *fault {
	if h.deps.Loggers == nil {
		return faultOf(kerr.InvalidRequest, "this broker has no configurable loggers")
	}
	return h.requireSelf(name)
}

func (h *configHandlers) describeLoggers(
	req *kmsg.DescribeConfigsRequest,
	r *kmsg.DescribeConfigsRequestResource,
) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	if f := h.requireLoggers(r.ResourceName); f != nil {
		return nil, f
	}
	levels := h.deps.Loggers.Levels()
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		if wants(r, name) {
			// Kafka reports neither a type nor synonyms for loggers.
			c := described(req, name, 0, "", false, []synonym{{name, levels[name], kmsg.ConfigSourceDynamicBrokerLoggerConfig}})
			c.ConfigSynonyms = c.ConfigSynonyms[:0]
			out = append(out, c)
		}
	}
	return out, nil
}

func (h *configHandlers) alterLoggers(ctx context.Context, r *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) *fault {
	if f := h.requireLoggers(r.ResourceName); f != nil {
		return f
	}
	set, reset := map[string]string{}, []string{}
	twice := appearsTwice(r.Configs, func(c *kmsg.IncrementalAlterConfigsRequestResourceConfig) string { return c.Name })
	for _, c := range r.Configs {
		switch {
		case twice[c.Name]:
			return faultOf(kerr.InvalidRequest, fmt.Sprintf("duplicate logger %s in the request", clip(c.Name)))
		case c.Op == kmsg.IncrementalAlterConfigOpSet && c.Value != nil:
			set[c.Name] = *c.Value
		case c.Op != kmsg.IncrementalAlterConfigOpDelete:
			return faultOf(kerr.InvalidRequest, "loggers support only SET with a level, and DELETE")
		case c.Name == "root":
			return faultOf(kerr.InvalidRequest, "the root logger's level cannot be deleted; set another level instead")
		default:
			reset = append(reset, c.Name)
		}
	}
	before := h.deps.Loggers.Levels()
	if err := h.deps.Loggers.Alter(set, reset, validateOnly); err != nil {
		return faultOf(kerr.InvalidConfig, err.Error())
	}
	if !validateOnly {
		h.log.Warn("log levels changed", "set", set, "reset", reset) // the new level may hide the history's line
	}
	change := &statepb.AuditChange{Action: "alter log levels", ResourceType: state.AuditBroker, Resource: fmt.Sprint(h.cfg.ID)}
	after := h.deps.Loggers.Levels()
	for _, c := range r.Configs {
		if old, now := before[c.Name], after[c.Name]; old != now {
			change.Values = append(change.Values, &statepb.AuditValue{Name: c.Name, Old: &old, New: &now, Setting: true})
		}
	}
	if len(change.Values) > 0 {
		h.recordChanges(ctx, change)
	}
	return nil
}
