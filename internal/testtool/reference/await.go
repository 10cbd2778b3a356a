package reference

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// AwaitMetadata waits until a Kafka 4.4 broker has applied every change that its controller has
// acknowledged: topics, configs, ACLs, quotas and credentials. Calls must not overlap.
//
// Describing a change is not enough, because the broker exposes each metadata image before it passes
// the image to its logs, authorizer and coordinators. AwaitMetadata therefore sets a quota and
// removes it again. Images are published one at a time, so once the removal is visible, the image
// with the quota and all earlier ones are in effect.
func (s *Server) AwaitMetadata(t testing.TB) {
	t.Helper()
	user := "metadata-barrier"
	describe := &kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: &user}}}
	for _, remove := range []bool{false, true} {
		alter := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1, Remove: remove}},
		}}}
		poll(t, s, alter, func(r *kmsg.AlterClientQuotasResponse) bool { return r.Entries[0].ErrorCode == 0 })
		poll(t, s, describe, func(r *kmsg.DescribeClientQuotasResponse) bool {
			return r.ErrorCode == 0 && (len(r.Entries) == 0) == remove
		})
	}
}

// AwaitTopic waits until a single broker of Kafka 1.1.1 or 4.4 lists a topic and serves all of its
// partitions.
func (s *Server) AwaitTopic(t testing.TB, topic string) {
	t.Helper()
	if s.kraft {
		s.AwaitMetadata(t) // the coordinators learn of the topic last
	}
	listed := poll(t, s, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}},
		func(r *kmsg.MetadataResponse) bool {
			partitions := r.Topics[0].Partitions
			return len(partitions) > 0 && !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.ErrorCode != 0 })
		})
	for _, p := range listed.Topics[0].Partitions {
		end := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Partition, Timestamp: -1}}}}}
		poll(t, s, end, func(r *kmsg.ListOffsetsResponse) bool { return r.Topics[0].Partitions[0].ErrorCode == 0 })
	}
}

// AwaitCoordinators waits until a single broker of Kafka 1.1.1 or 4.4 has loaded its group and
// transaction coordinators and has a block of producer IDs. Kafka sets these up on first use.
func (s *Server) AwaitCoordinators(t testing.TB) {
	t.Helper()
	const key = "unused" // stands for all keys, because each internal topic has one partition
	for typ := range int8(2) {
		poll(t, s, &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: typ, CoordinatorKey: key},
			func(r *kmsg.FindCoordinatorResponse) bool { return r.ErrorCode == 0 })
	}
	poll(t, s, &kmsg.HeartbeatRequest{Group: key}, func(r *kmsg.HeartbeatResponse) bool { return r.ErrorCode == kerr.UnknownMemberID.Code })
	poll(t, s, &kmsg.EndTxnRequest{TransactionalID: key}, func(r *kmsg.EndTxnResponse) bool { return r.ErrorCode == kerr.InvalidProducerIDMapping.Code })
	poll(t, s, kmsg.NewPtrInitProducerIDRequest(), func(r *kmsg.InitProducerIDResponse) bool { return r.ErrorCode == 0 })
}

// poll repeats a request until done accepts the response, and returns that response. It does not
// retry after an I/O error, because the abandoned request could take effect later.
func poll[R kmsg.Response](t testing.TB, s *Server, req kmsg.Request, done func(R) bool) (resp R) {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	name := kmsg.NameForKey(req.Key())
	testtool.Eventually(t, startLimit, func() error {
		_ = conn.SetDeadline(time.Now().Add(startLimit))
		if resp, err = roundTrip[R](conn, req); err != nil {
			t.Fatalf("%s request to %s: %v", name, s.Name, err)
		}
		if !done(resp) {
			return fmt.Errorf("%s response of %s: %+v", name, s.Name, resp)
		}
		return nil
	})
	return resp
}

// roundTrip sends a request of a non-flexible version and reads its response.
func roundTrip[R kmsg.Response](conn net.Conn, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("reference")).AppendRequest(nil, req, 1)); err != nil {
		return resp, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return resp, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, body); err != nil {
		return resp, err
	}
	return resp, resp.ReadFrom(body[min(4, len(body)):])
}
