package source

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Settings are a source topic's configuration.
type Settings struct {
	Values    map[string]string
	Inherited map[string]bool // the value is the broker's, not the topic's
	Mirrored  bool            // the topic is itself a read-only copy
	// Unscaled is set if a barnabas source has scaled the retention.bytes in Values.
	Unscaled *kafkaext.Unscaled
}

// Unscale gives retention.bytes the value that the source's operator knows, and returns the ratio that
// applies to it.
func (s *Settings) Unscale() conversion.Ratio {
	if s.Unscaled == nil {
		return conversion.Ratio{}
	}
	s.Values[setting.RetentionBytes.Name] = strconv.FormatInt(s.Unscaled.Limit, 10)
	return s.Unscaled.Ratio
}

// TopicSettings reads the settings of topics, before Kafka 0.11 from ZooKeeper if the mirror has
// its address.
func (c *Cluster) TopicSettings(ctx context.Context, topics []string, failed func(topic string, err error)) map[string]*Settings {
	all := map[string]*Settings{}
	if c.client.MaxVersion(kmsg.DescribeConfigs) >= 0 {
		for chunk := range slices.Chunk(topics, 500) {
			c.describeConfigs(ctx, chunk, all, failed)
		}
	} else if c.client.mirror.ZooKeeper != "" && len(topics) > 0 {
		parsed, err := c.ReadZooKeeper(ctx, func(path string) bool { return related(path, "/config/topics") })
		for _, name := range topics {
			if err != nil {
				failed(name, err)
			} else {
				all[name] = withDefaultFormat(parsed.Config("topics", name), c.client.MaxVersion(kmsg.Fetch))
			}
		}
	}
	return all
}

// withDefaultFormat returns the settings of a topic in a Kafka before 0.11, which does not describe its defaults.
// Its newest Fetch version shows the release, and so the default message format.
func withDefaultFormat(own map[string]string, fetchVersion int16) *Settings {
	key := setting.MessageFormatVersion.Name
	format := "0.10.1"
	switch {
	case fetchVersion < 2:
		format = "0.8.2"
	case fetchVersion == 2:
		format = "0.10.0"
	}
	s := &Settings{Values: map[string]string{key: format}, Inherited: map[string]bool{key: own[key] == ""}}
	maps.Copy(s.Values, own)
	return s
}

func (c *Cluster) describeConfigs(ctx context.Context, topics []string, into map[string]*Settings, failed func(string, error)) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	resp, err := req.RequestWith(ctx, c.client.kafka)
	if err != nil {
		for _, name := range topics {
			failed(name, err)
		}
		return
	}
	for _, r := range resp.Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			failed(r.ResourceName, err)
			continue
		}
		s := &Settings{Values: map[string]string{}, Inherited: map[string]bool{}}
		for _, entry := range r.Configs {
			if entry.Name == setting.RetentionBytes.Name {
				s.Unscaled = kafkaext.UnscaledOf(&entry.UnknownTags)
			}
			if entry.Name == state.MirrorSetting {
				// barnabas shows this setting only on a mirrored topic.
				s.Mirrored = true
			} else if entry.Value != nil {
				s.Values[entry.Name] = *entry.Value
				// DescribeConfigs has IsDefault in version 0, and Source in the later ones.
				s.Inherited[entry.Name] = entry.IsDefault || resp.Version > 0 && entry.Source != kmsg.ConfigSourceDynamicTopicConfig
			}
		}
		into[r.ResourceName] = s
	}
}
