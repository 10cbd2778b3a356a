package measure

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Committer is a connection to a group's coordinator. A client library would use twice the CPU per
// request, a quarter of the total, on a machine that it shares with the brokers.
type Committer struct {
	net.Conn
	form    *kmsg.RequestFormatter
	request *kmsg.OffsetCommitRequest
	out, in []byte
}

// DialCommitter finds the coordinator and commits an initial offset for the topic's partition 0. The
// deadline of ctx also applies to later commits.
func DialCommitter(ctx context.Context, admin *kadm.Client, group, topic string) (*Committer, error) {
	c := &Committer{form: kmsg.NewRequestFormatter(kmsg.FormatterClientID(group)), request: kmsg.NewPtrOffsetCommitRequest()}
	c.request.Version = 7 // the last version without tagged fields in the response header
	c.request.Group = group
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic, t.Partitions = topic, []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}
	c.request.Topics = append(c.request.Topics, t)
	found := admin.FindGroupCoordinators(ctx, group)[group]
	if found.Err != nil {
		return nil, found.Err
	}
	var d net.Dialer
	var err error
	if c.Conn, err = d.DialContext(ctx, "tcp", net.JoinHostPort(found.Host, strconv.Itoa(int(found.Port)))); err != nil {
		return nil, err
	}
	if end, ok := ctx.Deadline(); ok {
		err = c.SetDeadline(end)
	}
	if err = errors.Join(err, c.Commit(0)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Commit commits an offset and waits for the response.
func (c *Committer) Commit(offset int64) error {
	c.request.Topics[0].Partitions[0].Offset = offset
	c.out = c.form.AppendRequest(c.out[:0], c.request, int32(offset))
	if _, err := c.Write(c.out); err != nil {
		return err
	}
	c.in = slices.Grow(c.in[:0], 4096)[:4096]
	n, err := io.ReadAtLeast(c, c.in, 8)
	if err != nil {
		return err
	}
	size := 4 + int(binary.BigEndian.Uint32(c.in))
	if id := int32(binary.BigEndian.Uint32(c.in[4:])); size > len(c.in) || id != int32(offset) {
		return fmt.Errorf("unexpected response of %d bytes with correlation ID %d, want %d", size, id, int32(offset))
	}
	if n < size {
		if _, err := io.ReadFull(c, c.in[n:size]); err != nil {
			return err
		}
	}
	response := kmsg.NewPtrOffsetCommitResponse()
	response.Version = c.request.Version
	if err := response.ReadFrom(c.in[8:size]); err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}
