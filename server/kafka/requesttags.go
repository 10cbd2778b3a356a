package kafka

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/livereset"
)

// readTags keeps what the private tagged fields of a request say (package kafkaext). Handlers cannot read them,
// because all unknown tags are removed to bound the request's memory.
func (c *call) readTags(req kmsg.Request) {
	switch req := req.(type) {
	case *kmsg.ListOffsetsRequest:
		c.clientTime = arrival.ClientTime(req)
	case *kmsg.OffsetCommitRequest:
		c.taggedReset = kafkaext.Has(&req.UnknownTags, kafkaext.ResetTag)
		c.resetStep = bytes.Clone(livereset.Field(&req.UnknownTags))
		c.weight += int64(len(c.resetStep))
	case *kmsg.DeleteGroupsRequest:
		c.wholeGroup = kafkaext.Has(&req.UnknownTags, kafkaext.WholeGroupTag)
	}
}
