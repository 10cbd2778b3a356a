package request

import "github.com/twmb/franz-go/pkg/kmsg"

// Quorum asks for the leader and the members of the metadata log.
func Quorum() *kmsg.DescribeQuorumRequest {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	return req
}
