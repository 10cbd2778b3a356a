package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Kinds of configuration resources, as `barnabas config` names them.
const (
	topicKind  = "topic"
	brokerKind = "broker"
)

var (
	leaderList, followerList = setting.LeaderReplicationThrottledReplicas.Name, setting.FollowerReplicationThrottledReplicas.Name

	keysOf = map[string][]string{
		topicKind:  {leaderList, followerList},
		brokerKind: {setting.LeaderReplicationThrottledRate.Name, setting.FollowerReplicationThrottledRate.Name},
	}
	typeOf = map[string]kmsg.ConfigResourceType{topicKind: kmsg.ConfigResourceTypeTopic, brokerKind: kmsg.ConfigResourceTypeBroker}
)

// everyReplica is the list that throttles a whole topic.
const everyReplica = "*"

// Key identifies a throttle setting of one topic or broker.
type Key struct{ Kind, Resource, Name string }

// Settings holds values that are set on a topic or broker itself, without inherited ones.
type Settings map[Key]string

// Keys returns the keys in order.
func (s Settings) Keys() []Key {
	return slices.SortedFunc(maps.Keys(s), func(a, b Key) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name))
	})
}

func keys(kind string, resources []string) (all []Key) {
	for _, resource := range resources {
		for _, name := range keysOf[kind] {
			all = append(all, Key{kind, resource, name})
		}
	}
	return all
}

func liveBrokers(ctx context.Context, cl *kgo.Client) (ids []string, err error) {
	m, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	for _, b := range m.Brokers {
		ids = append(ids, strconv.Itoa(int(b.NodeID)))
	}
	return ids, err
}

// read adds the throttle settings of the resources to s. A deleted topic has none.
func (s Settings) read(ctx context.Context, cl *kgo.Client, kind string, resources []string) error {
	var failure error
	for some := range batch.Names(resources) {
		var unsent error
		for _, shard := range cl.RequestSharded(ctx, describeRequest(kind, some)) {
			if shard.Err != nil {
				unsent = shard.Err
				continue
			}
			failure = cmp.Or(failure, s.add(kind, shard.Resp.(*kmsg.DescribeConfigsResponse)))
		}
		if unsent != nil { // each further request would wait for its timeout too
			return unsent
		}
	}
	return failure
}

func describeRequest(kind string, resources []string) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range resources {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: typeOf[kind], ResourceName: name, ConfigNames: keysOf[kind]})
	}
	return req
}

// add adds the settings of a response to s, and returns the first error of a resource.
func (s Settings) add(kind string, resp *kmsg.DescribeConfigsResponse) (failure error) {
	for _, r := range resp.Resources {
		failure = cmp.Or(failure, resourceError(kind, r.ResourceName, r.ErrorCode, r.ErrorMessage))
		for _, c := range r.Configs {
			own := c.Source == kmsg.ConfigSourceDynamicTopicConfig || c.Source == kmsg.ConfigSourceDynamicBrokerConfig
			if own && c.Value != nil {
				s[Key{kind, r.ResourceName, c.Name}] = *c.Value
			}
		}
	}
	return failure
}

func resourceError(kind, name string, code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	switch {
	case err == nil, errors.Is(err, kerr.UnknownTopicOrPartition):
		return nil
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		return fmt.Errorf("%s %s: not authorized: throttles require DescribeConfigs and AlterConfigs on the cluster and the topics", kind, name)
	}
	return fmt.Errorf("%s %s: %s", kind, name, output.ErrorText(err, *cmp.Or(message, new(""))))
}

// change is an idempotent operation on one setting.
type change struct {
	Key
	op    kmsg.IncrementalAlterConfigOp
	value string
}

// alter applies the changes, or only checks them. Any broker can change the settings of another, so
// the settings of a broker that has died are changed too.
func alter(ctx context.Context, cl *kgo.Client, changes []change, validateOnly bool) error {
	size := func(c change) int { return len(c.Resource) + len(c.Name) + len(c.value) }
	var failure error
	for some := range batch.Split(changes, size) {
		failure = cmp.Or(failure, alterBatch(ctx, cl, some, validateOnly))
	}
	return failure
}

// alterBatch is alter for changes that fit in one request.
func alterBatch(ctx context.Context, cl *kgo.Client, changes []change, validateOnly bool) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validateOnly
	index := map[Key]int{} // of each resource in the request
	for _, c := range changes {
		resource := Key{Kind: c.Kind, Resource: c.Resource}
		if _, listed := index[resource]; !listed {
			index[resource] = len(req.Resources)
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: typeOf[c.Kind],
				ResourceName: c.Resource,
			})
		}
		r := &req.Resources[index[resource]]
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Op: c.op, Value: &c.value})
	}
	var err error
	for _, broker := range append(cl.DiscoveredBrokers(), cl.SeedBrokers()...) {
		if err = alterAt(ctx, broker, req); err == nil {
			break
		}
	}
	return err
}

func alterAt(ctx context.Context, broker *kgo.Broker, req *kmsg.IncrementalAlterConfigsRequest) error {
	ctx, cancel := context.WithTimeout(ctx, 2*connect.ResponseTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		kind := topicKind
		if r.ResourceType == kmsg.ConfigResourceTypeBroker {
			kind = brokerKind
		}
		err = cmp.Or(err, resourceError(kind, r.ResourceName, r.ErrorCode, r.ErrorMessage))
	}
	return err
}

// Find returns the settings of the kind that a throttled move uses: the rates of the live brokers, and
// the lists of single replicas of the topics. After an error it returns those that it could read.
func Find(ctx context.Context, cl *kgo.Client, topics []string) (Settings, error) {
	found := Settings{}
	brokers, err := liveBrokers(ctx, cl)
	err = cmp.Or(err, found.read(ctx, cl, brokerKind, brokers), found.read(ctx, cl, topicKind, topics))
	maps.DeleteFunc(found, func(_ Key, value string) bool { return value == "" || value == everyReplica })
	return found, err
}

// FindLists returns the topics' lists, as one broker knows them. After an error it returns those that it could read.
func FindLists(ctx context.Context, broker *kgo.Broker, topics []string) (Settings, error) {
	found := Settings{}
	var failure error
	for some := range batch.Names(topics) {
		resp, err := describeRequest(topicKind, some).RequestWith(ctx, broker)
		if err != nil {
			return found, err
		}
		failure = cmp.Or(failure, found.add(topicKind, resp))
	}
	return found, failure
}

// Remove deletes the settings.
func Remove(ctx context.Context, cl *kgo.Client, s Settings) error {
	var changes []change
	for _, key := range s.Keys() {
		changes = append(changes, change{Key: key, op: kmsg.IncrementalAlterConfigOpDelete})
	}
	return alter(ctx, cl, changes, false)
}
