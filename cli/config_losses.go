package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/server/caution"
)

const lossHelp = `

A change that deletes records sooner, such as a lower retention.ms, prints a warning.`

// describeTimeout keeps a hung broker from delaying a change that may have to free a disk.
const describeTimeout = 2 * time.Second

// changeWarnings describes the risks of a configuration change.
func changeWarnings(ctx context.Context, cl *kgo.Client, r *kmsg.IncrementalAlterConfigsRequestResource) []string {
	warnings := lossWarnings(ctx, cl, r)
	for _, c := range r.Configs {
		setsMinISR := c.Name == setting.MinInSyncReplicas.Name && c.Value != nil
		if r.ResourceType != kmsg.ConfigResourceTypeTopic || !setsMinISR {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, describeTimeout)
		topics, _ := kadm.NewClient(cl).ListTopics(ctx, r.ResourceName) // the change itself reports a failure
		cancel()
		replicas := topicInfoOf(topics[r.ResourceName]).replication()
		if warning := caution.MinISR(c.Name, *c.Value, replicas); warning != "" && replicas > 0 {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// lossWarnings describes the records that a configuration change will delete, if any.
func lossWarnings(ctx context.Context, cl *kgo.Client, r *kmsg.IncrementalAlterConfigsRequestResource) []string {
	change := request.ConfigChange{Values: map[string]*string{}}
	for _, c := range r.Configs {
		change.Values[c.Name] = c.Value
	}
	switch {
	case r.ResourceType == kmsg.ConfigResourceTypeTopic:
		change.Source = kmsg.ConfigSourceDynamicTopicConfig
	case r.ResourceType != kmsg.ConfigResourceTypeBroker:
		return nil
	case r.ResourceName == "":
		change.Source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
	default:
		change.Source = kmsg.ConfigSourceDynamicBrokerConfig
	}
	if !change.MayDeleteRecords() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	described, err := describeForChange(ctx, cl, r.ResourceType, r.ResourceName)
	if err != nil {
		return []string{fmt.Sprintf("the change may delete records; the previous values could not be read: %v", err)}
	}
	change.Current = described.Configs // empty after an error code, so that the warnings assume the worst
	return change.Warnings()
}

// describeForChange describes a topic or a broker. For all brokers it describes one of them, because the cluster-wide
// resource lacks the values from the configuration file.
func describeForChange(ctx context.Context, cl *kgo.Client, typ kmsg.ConfigResourceType, name string) (none kmsg.DescribeConfigsResponseResource, err error) {
	if typ == kmsg.ConfigResourceTypeBroker && name == "" {
		brokers, err := kadm.NewClient(cl).ListBrokers(ctx)
		if err != nil || len(brokers) == 0 {
			return none, err
		}
		name = strconv.Itoa(int(brokers[0].NodeID))
	}
	resp, err := request.DescribeConfigs(typ, name).RequestWith(ctx, cl)
	if err != nil || len(resp.Resources) == 0 {
		return none, err
	}
	return resp.Resources[0], nil
}
