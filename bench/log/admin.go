package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// This file has the workloads of metadata, administration and new connections.

// The size of a large cluster.
const (
	manyTopics         = 2000
	partitionsPerTopic = 2
	aclsPerTopic       = 3
)

var manyTopicNames = func() (names []string) {
	for i := range manyTopics {
		names = append(names, fmt.Sprintf("service-events-%04d", i))
	}
	return names
}()

// largeCluster gives the first broker the only replica of many empty partitions. It then holds as many
// as every broker would with three replicas, which take much longer to create.
var largeCluster = &fixture{func(ctx context.Context, b *bench, s *side) (result, error) {
	if s.Brokers == nil {
		return result{}, nil // ZooKeeper's own work does not depend on Kafka's partitions
	}
	return createManyTopics(ctx, b, s)
}}

var createManyTopics = preparation(func(ctx context.Context, s *side, c *conn) error {
	pinning := s.system
	pinning.pinsTopics = true
	for names := range slices.Chunk(manyTopicNames, 250) {
		err := pinning.createTopics(ctx, names, partitionsPerTopic, 1)
		if err != nil {
			return err
		}
		err = eventually(ctx, func() error { return c.succeed(listOffsets(1, names, sequence(partitionsPerTopic), latest)) })
		if err != nil {
			return err
		}
	}
	return nil
})

// askMetadata asks for the workload's topic or, if it has none, for all topics of a largeCluster.
func askMetadata(version int16) step {
	return withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
		req, least := &kmsg.MetadataRequest{Version: version}, manyTopics*partitionsPerTopic
		if s.partitions > 0 {
			req.Topics, least = []kmsg.MetadataRequestTopic{{Topic: &s.data.name}}, int(s.partitions)
		}
		return ask(b, s, c, req, func(resp *kmsg.MetadataResponse) error {
			partitions := 0
			for _, t := range resp.Topics {
				partitions += len(t.Partitions)
			}
			return expect("partitions described", min(partitions, least), least) // there may be internal topics too
		})
	})
}

var askAllLogEnds = withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
	req := listOffsets(listOffsetsVersion, manyTopicNames, sequence(partitionsPerTopic), latest)
	return ask(b, s, c, req, func(resp *kmsg.ListOffsetsResponse) error {
		partitions := 0
		for _, t := range resp.Topics {
			partitions += len(t.Partitions)
		}
		return expect("log ends", partitions, manyTopics*partitionsPerTopic)
	})
})

var describeConfigs = withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, name := range manyTopicNames[:100] {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	return ask(b, s, c, req, func(resp *kmsg.DescribeConfigsResponse) error {
		described := slices.DeleteFunc(resp.Resources, func(r kmsg.DescribeConfigsResponseResource) bool { return len(r.Configs) == 0 })
		return expect("topics with settings", len(described), len(req.Resources))
	})
})

// alterConfig gives the topic another retention time with each request.
var alterConfig = withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
	retention := 1_000_000_000
	return b.repeat(s, 1, func(int) (int, error) {
		retention++
		resp, err := call[*kmsg.IncrementalAlterConfigsResponse](c, &kmsg.IncrementalAlterConfigsRequest{Version: 1,
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.data.name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new(strconv.Itoa(retention))}}}}})
		if err != nil {
			return 0, err
		}
		return 1, expect("topics altered", len(resp.Resources), 1)
	})
})

var allACLs = &kmsg.DescribeACLsRequest{Version: 1, ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
	Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}

func hasManyACLs(resp *kmsg.DescribeACLsResponse) error {
	acls := 0
	for _, r := range resp.Resources {
		acls += len(r.ACLs)
	}
	return expect("ACLs", acls, manyTopics*aclsPerTopic)
}

// manyACLs lets a few users read each of manyTopicNames, which need not exist.
var manyACLs = &fixture{preparation(func(ctx context.Context, _ *side, c *conn) error {
	for user := range aclsPerTopic {
		req := &kmsg.CreateACLsRequest{Version: 1}
		for _, name := range manyTopicNames {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: fmt.Sprint("User:team-", user), Host: "*",
				Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow})
		}
		err := c.succeed(req)
		if err != nil {
			return err
		}
	}
	return eventually(ctx, func() error {
		resp, err := call[*kmsg.DescribeACLsResponse](c, allACLs)
		if err != nil {
			return err
		}
		return hasManyACLs(resp)
	})
})}

var describeACLs = withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
	return ask(b, s, c, allACLs, hasManyACLs)
})

// connect counts connections to the first broker. Each sends ApiVersions, logs in if asked to, and asks for the brokers.
func connect(withSASL bool) step {
	return func(ctx context.Context, b *bench, s *side) (result, error) {
		addr, opening := s.Brokers[0], []kmsg.Request{&kmsg.ApiVersionsRequest{Version: 2}}
		if withSASL {
			addr = s.Listeners.SASL[0]
			opening = append(opening, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
				&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00" + launch.User + "\x00" + launch.Password)})
		}
		return b.repeat(s, 1, func(int) (int, error) {
			c, err := s.dial(ctx, addr)
			if err != nil {
				return 0, err
			}
			defer c.Close()
			for _, req := range opening {
				err = errors.Join(err, c.succeed(req))
			}
			resp, metadataErr := call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}})
			if err != nil || metadataErr != nil {
				return 0, errors.Join(err, metadataErr)
			}
			return 1, expect("brokers", len(resp.Brokers), nodes)
		})
	}
}
