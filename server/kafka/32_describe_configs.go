package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var describeConfigsAPI = deduplicated(
	register(32, 4, (*handlers).describeConfigs, describeConfigsRule).frames(listFrames),
	func(req *kmsg.DescribeConfigsRequest) {
		req.Resources = distinct(req.Resources, func(r *kmsg.DescribeConfigsRequestResource) resourceKey {
			return resourceKey{r.ResourceType, r.ResourceName}
		})
	},
)

var describeConfigsRule = eachOf(func(r *kmsg.DescribeConfigsRequest) *[]kmsg.DescribeConfigsRequestResource { return &r.Resources },
	func(a *aclChecker, _ *kmsg.DescribeConfigsRequest, r *kmsg.DescribeConfigsRequestResource) int16 {
		return a.refuses(configPermission(acl.DescribeConfigs, r.ResourceType, r.ResourceName))
	}, func(resp *kmsg.DescribeConfigsResponse, r *kmsg.DescribeConfigsRequestResource, code int16) {
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
		resp.Resources = append(resp.Resources, out)
	})

// maxNonTopicResources limits the other resources in one request. Even an arbitrary name yields
// kilobytes of defaults.
const maxNonTopicResources = 5000

func (h *configHandlers) describeConfigs(_ context.Context, c *call, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	v := h.deps.Views.View()
	resp.Resources = []kmsg.DescribeConfigsResponseResource{}
	others := 0
	for i := range req.Resources {
		r := &req.Resources[i]
		if r.ResourceType != kmsg.ConfigResourceTypeTopic {
			others++
		}
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = r.ResourceType, r.ResourceName
		var f *fault
		switch typ := r.ResourceType; {
		case typ == kmsg.ConfigResourceTypeTopic:
			out.Configs, f = h.describeTopic(v, c, req, r)
		case others > maxNonTopicResources:
			f = faultOf(kerr.InvalidRequest, "too many resources in one request; split it into several requests")
		case typ == kmsg.ConfigResourceTypeGroupConfig:
			out.Configs, f = h.describeGroup(v, req, r)
		case typ == kmsg.ConfigResourceTypeBroker:
			out.Configs, f = h.describeBroker(v, req, r)
		case typ == kmsg.ConfigResourceTypeBrokerLogger:
			out.Configs, f = h.describeLoggers(req, r)
		case typ == kmsg.ConfigResourceTypeClientMetrics:
			out.Configs, f = h.describeSubscription(v, req, r)
		default:
			f = faultOf(kerr.InvalidRequest, fmt.Sprintf("this request does not support configuration resource type %d",
				r.ResourceType))
		}
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		if out.Configs == nil {
			out.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

// wants says whether a resource's request includes a name; a null or empty list selects all names.
func wants(r *kmsg.DescribeConfigsRequestResource, name string) bool {
	return len(r.ConfigNames) == 0 || slices.Contains(r.ConfigNames, name)
}

func (h *configHandlers) describeTopic(
	v *state.View,
	c *call,
	req *kmsg.DescribeConfigsRequest,
	r *kmsg.DescribeConfigsRequestResource,
) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	if why := state.ValidTopicName(r.ResourceName); why != "" {
		return nil, faultOf(kerr.InvalidTopicException, why)
	}
	t, ok := v.Topic(r.ResourceName)
	if !ok {
		return nil, faultOf(kerr.UnknownTopicOrPartition, "")
	}
	first, _ := v.Partition(t.Name, 0)
	entries, _ := v.Config("topics", t.Name)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range setting.Topics() {
		if wants(r, def.Name) {
			out = append(out,
				described(req, def.Name, kmsg.ConfigType(def.Type), def.Help, false,
					h.topicSynonyms(v, def, entries, len(first.Replicas))))
		}
	}
	if seesRatio(c.clientID, v.Level()) {
		out = withRatio(out, t.Ratio, c.clientID, req)
	}
	if c.clientID == kafkaext.CLIID || kafkaext.IsReader(c.clientID) {
		summarizeLongThrottles(out)
	}
	if t.Mirror != "" && wants(r, state.MirrorSetting) {
		in := []synonym{{state.MirrorSetting, t.Mirror, kmsg.ConfigSourceDefaultConfig}} // tools do not write a default back
		out = append(out,
			described(req, state.MirrorSetting, kmsg.ConfigTypeString, "The mirror that keeps this topic read-only.", true, in))
	}
	if entries != nil {
		// ZooKeeper-based tools can store unknown keys. Describe those too.
		for _, kv := range entries.Entries {
			if _, known := topicSetting(kv.Name); !known && wants(r, kv.Name) {
				in := []synonym{{kv.Name, kv.Value, kmsg.ConfigSourceDynamicTopicConfig}}
				out = append(out,
					described(req, kv.Name, kmsg.ConfigTypeString,
						"No effect. This version of barnabas does not recognize the key.",
						false, in))
			}
		}
	}
	return out, nil
}

// summarizeLongThrottles replaces each list of throttled replicas that is too long for a response by its first item
// and its size. Other clients get an error for such a topic, but mirrors do not copy the lists, and the command line
// must find them to remove them. A summary is no valid list, so it cannot be written back.
func summarizeLongThrottles(entries []kmsg.DescribeConfigsResponseResourceConfig) {
	for i := range entries {
		e := &entries[i]
		isList := e.Name == setting.LeaderReplicationThrottledReplicas.Name || e.Name == setting.FollowerReplicationThrottledReplicas.Name
		if isList && len(*e.Value) > state.MaxText {
			first, _, _ := strings.Cut(*e.Value, ",")
			e.Value, e.ConfigSynonyms = new(fmt.Sprintf("%s,... (%d bytes)", clip(first), len(*e.Value))), nil
		}
	}
}

// scaledLimitSetting is the read-only entry with which the command line shows a scaled retention.bytes.
const scaledLimitSetting = "barnabas.retention.bytes.scaled"

// seesRatio reports whether a topic's ratio matters to a client at a feature level. It always does to a mirror,
// whose copy may be at a lower level, or have records whose growth is not recorded yet.
func seesRatio(clientID string, level uint32) bool {
	return level < state.NewGrowthLevel || kafkaext.IsReader(clientID)
}

// withRatio adds a topic's ratio to its entries, for barnabas's own clients. Others get Kafka's entries only,
// because they may write all of them back. The ratio says how much the topic's records grew in their conversion to
// message format 2, and retention.bytes is scaled up by it.
func withRatio(
	entries []kmsg.DescribeConfigsResponseResourceConfig, ratio conversion.Ratio, clientID string, req *kmsg.DescribeConfigsRequest,
) []kmsg.DescribeConfigsResponseResourceConfig {
	i := slices.IndexFunc(entries, func(e kmsg.DescribeConfigsResponseResourceConfig) bool { return e.Name == setting.RetentionBytes.Name })
	if i < 0 || !ratio.IsValid() {
		return entries
	}
	entry := &entries[i]
	limit, _ := strconv.ParseInt(*entry.Value, 10, 64) // only valid values are described
	own := entry.Source == kmsg.ConfigSourceDynamicTopicConfig
	scaled := strconv.FormatInt(ratio.Scale(limit, own), 10)
	switch {
	// A reader is another cluster's mirror. It gets the scaled limit, and in a tag the unscaled one with the
	// ratio. Published means that an earlier migration may have scaled the topic's own limit already.
	case kafkaext.IsReader(clientID):
		ratio.Published = ratio.Published && own // an inherited limit may become the copy's own
		entry.Value = &scaled
		kafkaext.SetUnscaled(&entry.UnknownTags, kafkaext.Unscaled{Limit: limit, Ratio: ratio})
	case clientID == kafkaext.CLIID:
		in := []synonym{{scaledLimitSetting, scaled, kmsg.ConfigSourceDefaultConfig}}
		entries = append(entries, described(req, scaledLimitSetting, kmsg.ConfigTypeLong,
			"The size that a partition may have, because its records are larger in message format 2 than they were in Kafka.", true, in))
	}
	return entries
}

// described builds the entry of one setting. in lists its sources in order of precedence, and must not be
// empty.
func described(
	req *kmsg.DescribeConfigsRequest,
	name string,
	typ kmsg.ConfigType,
	help string,
	readOnly bool,
	in []synonym,
) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name = name
	out.Value = &in[0].value
	out.Source = in[0].source
	out.ReadOnly = readOnly
	out.ConfigType = typ
	out.IsDefault = in[0].source == kmsg.ConfigSourceDefaultConfig
	out.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	if req.IncludeSynonyms {
		for i := range in {
			syn := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			syn.Name, syn.Value, syn.Source = in[i].name, &in[i].value, in[i].source
			out.ConfigSynonyms = append(out.ConfigSynonyms, syn)
		}
	}
	if req.IncludeDocumentation && help != "" {
		out.Documentation = &help
	}
	return out
}
