package connect

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

// DescribeQuorum sends DescribeQuorum to the first responsive seed broker, because the controller
// may be down. It returns nil, nil if the broker does not support the API.
func DescribeQuorum(ctx context.Context, cl *kgo.Client) (*kmsg.DescribeQuorumResponseTopicPartition, error) {
	q, _, err := DescribeQuorumNodes(ctx, cl)
	return q, err
}

// DescribeQuorumNodes is DescribeQuorum with the nodes' addresses.
func DescribeQuorumNodes(ctx context.Context, cl *kgo.Client) (*kmsg.DescribeQuorumResponseTopicPartition, []kmsg.DescribeQuorumResponseNode, error) {
	req := request.Quorum()
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.ClientSoftwareName, versions.ClientSoftwareVersion = "barnabas-cli", "1"
	err := errors.New("no known brokers")
	for _, b := range cl.SeedBrokers() {
		var known *kmsg.ApiVersionsResponse
		if known, err = versions.RequestWith(ctx, b); err != nil {
			continue
		}
		if !slices.ContainsFunc(known.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == req.Key() }) {
			return nil, nil, nil
		}
		var resp *kmsg.DescribeQuorumResponse
		if resp, err = req.RequestWith(ctx, b); err != nil {
			continue
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, nil, errors.Join(errors.New("the broker returned no quorum description"), kerr.ErrorForCode(resp.ErrorCode))
		}
		q := &resp.Topics[0].Partitions[0]
		return q, resp.Nodes, kerr.ErrorForCode(q.ErrorCode)
	}
	return nil, nil, err
}
