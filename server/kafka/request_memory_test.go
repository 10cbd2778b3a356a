package kafka

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// tagAll gives each list an item, and each structure an unknown tag.
func tagAll(v reflect.Value, with []byte) {
	switch {
	case v.Type() == reflect.TypeFor[kmsg.Tags]():
		v.Addr().Interface().(*kmsg.Tags).Set(77, with)
	case v.Kind() == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		tagAll(v.Elem(), with)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		tagAll(v.Index(0), with)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			tagAll(field, with)
		}
	}
}

// Unknown tagged fields alias a frame buffer that other connections reuse. Echoing them would leak
// other clients' requests, and caching them would bypass memory accounting.
func TestUnknownTagsAreNotKept(t *testing.T) {
	mark, tagged := []byte("an unknown tag"), 0
	for _, a := range served() {
		for version := a.min; version <= a.max; version++ {
			sent := a.newRequest(version)
			tagAll(reflect.ValueOf(sent), mark)
			sent.SetVersion(version)
			body := frameOf(sent, 1)[4+transport.HeadSize:]
			if bytes.Contains(body, mark) {
				tagged++
			}
			req, err := decode(&a, &transport.Frame{Key: a.key, Version: version, Body: body}, &call{})
			if err != nil {
				t.Fatalf("%s v%d: %v", a.name, version, err)
			}
			if bytes.Contains(req.AppendTo(nil), mark) {
				t.Errorf("%s v%d has kept a tag", a.name, version)
			}
		}
	}
	if tagged == 0 {
		t.Error("no request had a tag")
	}
}

func TestTagsOfAProduceAreBounded(t *testing.T) {
	req := produceOne(9, 1, "t", 0, batch(t, "x"))
	for i := range maxProduceParts + 1 {
		req.UnknownTags.Set(uint32(i), nil)
	}
	if err := checkProduce(9, req.AppendTo(nil)); err == nil {
		t.Error("a Produce with too many tags passed the check")
	}
}

// A rejected Produce does not reference its frame while its response is queued.
func TestRefusedRecordsAreNotKept(t *testing.T) {
	f := startWithTokens(t)
	for name, principal := range map[string]string{"t": "User:ann", state.OffsetsTopic: "User:root"} {
		req := produceOne(9, 1, name, 0, batch(t, "x"))
		p := &req.Topics[0].Partitions[0]
		f.begin(t.Context(), &call{api: f.apis[produceKey], principal: principal}, req)
		if p.Records != nil {
			t.Errorf("the records of %s for %s are kept", principal, name)
		}
	}
}

// Pending requests are charged to a shared pool at their decoded size.
func TestUnansweredRequestsAreBounded(t *testing.T) {
	const most = 1 << 20
	f := start(t, func(c *Config) { c.UnansweredMaxBytes = most })
	f.meta.mustApply(t, createT())
	heavy := fetchOne(12, "t", 0, 3_600_000, 1)
	heavy.ForgottenTopics = make([]kmsg.FetchRequestForgottenTopic, most*2/3/reflect.TypeFor[kmsg.FetchRequestForgottenTopic]().Size())
	first, second := f.dial(t), f.dial(t)
	first.send(heavy)
	waitFor(t, func() bool { return f.unanswered.Used() > most/2 })
	second.send(heavy)
	expectEOF(t, second)
	if got := produceResult(f.dial(t), produceOne(7, 1, "t", 0, batch(t, "x"))); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	first.receive(heavy)
	waitFor(t, func() bool { return f.unanswered.Used() == 0 })

	first.send(fetchOne(12, "t", 1, 3_600_000, 1)) // blocks the next request until the disconnect
	first.send(heavy)
	waitFor(t, func() bool { return f.unanswered.Used() > 0 })
	_ = first.c.Close()
	waitFor(t, func() bool { return f.unanswered.Used() == 0 })
}

// A large frame that waits for read-ahead space reserves no pool memory. Otherwise a few such
// connections could block all producers of large batches.
func TestBlockedFramesReserveNoMemory(t *testing.T) {
	f := start(t, func(c *Config) { c.RequestMaxBytes, c.QueuedMaxBytes = listFrames, listFrames })
	f.meta.mustApply(t, createT())
	long := fetchOne(12, "t", 0, 3_600_000, 1)
	for name := range (listFrames - 1000) / (state.MaxText + 10) {
		long.ForgottenTopics = append(long.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: fmt.Sprintf("%0*d", state.MaxText, name)})
	}
	size := len(long.ForgottenTopics) * state.MaxText
	c := f.dial(t)
	c.send(long)
	c.send(long)
	waitFor(t, func() bool { return f.unanswered.Used() > int64(2*size) })
	third := frameOf(long, 3)
	go func() { _, _ = c.c.Write(third) }() // ends with the connection
	other, large := f.dial(t), batch(t, strings.Repeat("x", 2*transport.SmallFrame))
	for range 50 { // gives the third frame time to arrive
		if got := produceResult(other, produceOne(7, 1, state.OffsetsTopic, 0, large)); got.ErrorCode != kerr.InvalidTopicException.Code {
			t.Fatalf("%+v", got)
		}
	}
	if f.unanswered.Used() > int64(3*size) {
		t.Error("the third frame was decoded")
	}
}

// Group and member IDs are length-limited, because a share session retains them.
func TestShareSessionIDsAreBounded(t *testing.T) {
	f := start(t, nil)
	short, long := "x", strings.Repeat("x", state.MaxText+1)
	for _, names := range [][2]*string{{&short, &long}, {&long, &short}} {
		req := kmsg.NewPtrShareFetchRequest()
		req.Version, req.GroupID, req.MemberID = 1, names[0], names[1]
		resp, err := f.Ask(t.Context(), acl.Client{}, "cli", req) // such a request cannot be encoded
		if err != nil {
			t.Fatal(err)
		}
		if got := resp.(*shareFetchResponse); got.ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("a group of %d bytes, a member of %d: error %d", len(*names[0]), len(*names[1]), got.ErrorCode)
		}
	}
}

// Errors, keys and commands repeat a topic or group name for each partition. Without a limit, a 160
// KB request could produce a 300 MB command.
func TestLongNamesAreNotMultiplied(t *testing.T) {
	long, many := strings.Repeat("n", state.MaxText), make([]int32, 1000)
	producers := func(topic string, partitions []int32) kmsg.Request {
		return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: partitions}}}
	}
	offsets := func(group string, partitions []int32) kmsg.Request {
		return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{
			{GroupID: group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: partitions}}}}}
	}
	f := start(t, nil)
	for i, c := range []struct {
		req   kmsg.Request
		taken bool
	}{
		{producers(long, many), false}, {offsets(long, many), false}, {producers(long, many[:100]), true}, {offsets(long, many[:100]), true},
		{producers(long[:249], make([]int32, 100_000)), true},
		{&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, SubscribedTopicRegex: &long, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{{Partitions: many}}}, true},
	} {
		_, err := decode(f.apis[c.req.Key()], &transport.Frame{Version: c.req.GetVersion(), Body: frameOf(c.req, 1)[4+transport.HeadSize:]}, &call{})
		if (err == nil) != c.taken {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

// The client software name and version are truncated, because the connection retains them.
func TestClientSoftwareIsTruncated(t *testing.T) {
	f := start(t, nil)
	long := strings.Repeat("n", state.MaxText)
	roundTrip[*kmsg.ApiVersionsResponse](f.dial(t), &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: long, ClientSoftwareVersion: long})
	if got := f.Clients(); len(got) != 1 || len(got[0].Software) > 1000 {
		t.Errorf("%.100v", got)
	}
}

// An incremental fetch is charged for all partitions of its session, however small the request.
func TestPendingFetchIsChargedForItsSession(t *testing.T) {
	const partitions = 1000
	f := start(t, func(c *Config) { c.UnansweredMaxBytes = partitions * 300 })
	f.meta.mustApply(t, createT())
	all := fetchOne(12, "t", 0, 0, 0)
	for n := range int32(partitions - 1) {
		all.Topics[0].Partitions = append(all.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{Partition: n + 1})
	}
	all.SessionEpoch = beginSession
	c := f.dial(t)
	next := &kmsg.FetchRequest{Version: 12, ReplicaID: -1, SessionID: roundTrip[*kmsg.FetchResponse](c, all).SessionID, SessionEpoch: 1}
	if got := roundTrip[*kmsg.FetchResponse](c, next); got.ErrorCode != 0 || got.SessionID == 0 {
		t.Fatalf("error %d, session %d", got.ErrorCode, got.SessionID)
	}
	if n := f.unanswered.Used(); n != 0 || !f.unanswered.TryAcquire("127.0.0.1", partitions*200) { // fill the pool, as an earlier fetch would
		t.Fatalf("%d bytes are still reserved", n)
	}
	next.SessionEpoch++
	if got := roundTrip[*kmsg.FetchResponse](c, next); got.ErrorCode != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("with a full pool: error %d", got.ErrorCode)
	}
}

// A pending request is charged for its client ID, which can be 32 KB.
func TestPendingRequestIsChargedForClientID(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	id := strings.Repeat("c", 2*transport.LightRequest-1)
	f.dial(t).write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)).AppendRequest(nil, fetchOne(12, "t", 0, 3_600_000, 1), 1))
	waitFor(t, func() bool { return f.unanswered.Used() >= int64(len(id)) })
}

// Small requests bypass the shared pool, so each connection limits how many it reads ahead.
func TestLightRequestsAreBounded(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	light := fetchOne(12, "t", 0, 3_600_000, 1)
	light.Rack = strings.Repeat("r", transport.LightRequest*7/8)
	const sent = 12
	c, other := f.dial(t), f.dial(t)
	var frames []byte
	for i := range sent {
		frames = append(frames, frameOf(light, int32(i+1))...)
	}
	go func() { _, _ = c.c.Write(frames) }() // blocks if the socket buffer fills
	ahead := func() (n int) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for c := range f.conns {
			n = max(n, len(c.queue))
		}
		return n
	}
	waitFor(t, func() bool { return ahead() > 1 })
	for range 50 { // gives the reader time to exceed the limit
		roundTrip[*kmsg.ApiVersionsResponse](other, kmsg.NewPtrApiVersionsRequest())
	}
	if n := ahead(); n > transport.LightBacklog/len(light.Rack)+1 {
		t.Errorf("%d requests of %d bytes wait on one connection", n, len(light.Rack))
	}
	produceResult(other, produceOne(7, 1, "t", 0, batch(t, "x")))
	for range sent {
		c.corr++
		c.receive(light)
	}
}
