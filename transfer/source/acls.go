package source

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// ACLs reads all ACLs, before Kafka 0.11 from ZooKeeper.
func (c *Cluster) ACLs(ctx context.Context) (map[acl.Pattern][]acl.Entry, error) {
	if c.client.MaxVersion(kmsg.DescribeACLs) < 0 {
		return c.zooKeeperACLs(ctx)
	}
	req := &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	resp, err := req.RequestWith(ctx, c.client.kafka)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("the source needs an authorizer, and the mirror the Describe permission on its cluster: %w", err)
	}
	all := map[acl.Pattern][]acl.Entry{}
	for _, r := range resp.Resources {
		p := acl.Pattern{Type: r.ResourceType, Name: r.ResourceName, Prefixed: r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed}
		for _, e := range r.ACLs {
			if acl.Known(p.Type, e.Operation) { // other operations do not exist here
				all[p] = append(all[p], acl.Entry{
					Principal: e.Principal,
					Host:      e.Host,
					Operation: e.Operation,
					Allow:     e.PermissionType == kmsg.ACLPermissionTypeAllow,
				})
			}
		}
	}
	return all, nil
}

func (c *Cluster) zooKeeperACLs(ctx context.Context) (map[acl.Pattern][]acl.Entry, error) {
	if c.client.mirror.ZooKeeper == "" {
		return nil, errors.New("before 0.11, Kafka exposes ACLs only in ZooKeeper: add --from-zookeeper")
	}
	parsed, err := c.ReadZooKeeper(ctx, func(path string) bool { return related(path, "/kafka-acl") })
	if err != nil {
		return nil, err
	}
	all := map[acl.Pattern][]acl.Entry{}
	for path, n := range parsed.Znodes {
		for _, typ := range []kmsg.ACLResourceType{acl.Topic, acl.Group} {
			if name, ok := strings.CutPrefix(path, acl.Pattern{Type: typ}.Path()); ok {
				if all[acl.Pattern{Type: typ, Name: name}], err = acl.Decode(n.Data); err != nil {
					return nil, fmt.Errorf("%s: %w", path, err)
				}
			}
		}
	}
	return all, nil
}
