package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestFetchSession covers the KIP-227 session lifecycle, with topic names and with topic IDs.
func TestFetchSession(t *testing.T) {
	for _, version := range []int16{12, fetchAPI.max} {
		t.Run(fmt.Sprint("v", version), func(t *testing.T) { testFetchSession(t, version) })
	}
}

func testFetchSession(t *testing.T, version int16) {
	f := startReal(t, nil)
	c := f.dial(t)
	for _, topic := range []string{"a", "b"} {
		if got := createTopic(c, 4, topic, 2, 1, nil); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		for p := range int32(2) {
			req := fetchOne(12, topic, 0, 0, 0)
			req.Topics[0].Partitions[0].Partition = p
			waitFor(t, func() bool { return roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0].ErrorCode == 0 })
		}
	}
	id, epoch := int32(0), int32(0)
	offsets := map[string]int64{}
	// fetch requests the named partitions, such as "a0", at their current offsets. It returns
	// "partition:hasRecords:errorCode" for each partition in the response.
	fetch := func(forget string, named ...string) (string, int16) {
		t.Helper()
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.MaxBytes, req.SessionID, req.SessionEpoch = version, 1<<20, id, epoch
		for _, n := range named {
			rt, rp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
			rt.Topic, rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = n[:1], int32(n[1]-'0'), offsets[n], 1<<20
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
		}
		if forget != "" {
			ft := kmsg.NewFetchRequestForgottenTopic()
			ft.Topic, ft.Partitions = forget[:1], []int32{int32(forget[1] - '0')}
			req.ForgottenTopics = append(req.ForgottenTopics, ft)
		}
		resp := roundTrip[*kmsg.FetchResponse](c, req)
		if resp.ErrorCode != 0 {
			return "", resp.ErrorCode
		}
		id, epoch = resp.SessionID, epoch+1
		out := ""
		for _, rt := range resp.Topics {
			name := rt.Topic
			if topic, ok := f.meta.View().TopicByID(rt.TopicID); ok {
				name = topic.Name
			}
			for _, p := range rt.Partitions {
				out += fmt.Sprintf("%s%d:%v:%d ", name, p.Partition, len(p.RecordBatches) > 0, p.ErrorCode)
			}
		}
		return out, 0
	}
	produce := func(n string) {
		t.Helper()
		if got := produceResult(c, produceOne(8, -1, n[:1], int32(n[1]-'0'), batch(t, "x"))); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
	}
	expect := func(what, want, forget string, named ...string) {
		t.Helper()
		if got, code := fetch(forget, named...); got != want || code != 0 {
			t.Fatalf("%s: %q, error %d; expected %q", what, got, code, want)
		}
	}
	all := []string{"a0", "a1", "b0"}
	expect("the first response lists all partitions", "a0:false:0 a1:false:0 b0:false:0 ", "", all...)
	if id == 0 {
		t.Fatal("there is no session")
	}
	expect("nothing is new", "", "")
	produce("a1")
	expect("records", "a1:true:0 ", "")
	expect("an unchanged fetch offset returns the same records", "a1:true:0 ", "")
	offsets["a1"] = 1
	expect("fetch offset advanced", "", "", "a1")
	produce("b1")
	expect("records outside the session", "", "")
	expect("one more partition", "b1:true:0 ", "", "b1")
	produce("a1")
	expect("partitions that returned records move to the back", "a1:true:0 b1:true:0 ", "")
	expect("forgotten partition", "b1:true:0 ", "a1")
	offsets["b1"] = 7
	expect("offset out of range", "b1:false:1 ", "", "b1")
	expect("the error is repeated", "b1:false:1 ", "")
	offsets["b1"] = 1
	expect("the error has gone", "b1:false:0 ", "", "b1")
	was := epoch
	epoch = was + 1
	if _, code := fetch(""); code != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("a wrong epoch: error %d", code)
	}
	epoch = was
	mine := version
	version = 12 + fetchAPI.max - mine
	if _, code := fetch(""); code != kerr.FetchSessionTopicIDError.Code {
		t.Errorf("switch between topic names and IDs: error %d", code)
	}
	version = mine
	expect("the session is still there", "", "")
	old := id
	epoch = 0
	expect("epoch 0 replaces the session", "a0:false:0 ", "", "a0")
	if id == 0 || id == old {
		t.Errorf("session %d after %d", id, old)
	}
	id, epoch = old, was+1
	if _, code := fetch(""); code != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("the old session: error %d", code)
	}
}

// When the session cache is full, a fetch gets no session unless an idle one can be evicted.
func TestFetchSessionsAreBounded(t *testing.T) {
	var fs fetchSessions
	now := time.Now()
	begin := func() *sessionFetch {
		req := fetchOne(12, "t", 0, 0, 0)
		req.SessionEpoch = 0
		s, code := fs.begin(annAtHost1, req, 0, now)
		if code != 0 {
			t.Fatal(code)
		}
		return s
	}
	for range maxFetchSessions {
		if begin() == nil {
			t.Fatal("no session although the cache has space")
		}
	}
	if begin() != nil {
		t.Error("the session limit was exceeded")
	}
	now = now.Add(sessionEvictionAge)
	if begin() == nil || len(fs.all) != maxFetchSessions {
		t.Errorf("%d sessions", len(fs.all))
	}
}

// Sessions stay within their memory limit for any number of partitions and length of topic names.
// One that outgrows the limit is dropped, and its memory is released.
func TestFetchSessionsMemoryIsBounded(t *testing.T) {
	var fs fetchSessions
	now := time.Now()
	fetch := func(id, epoch int32, name string, first, n int) (*sessionFetch, int16) {
		req := fetchOne(12, name, 0, 0, 0)
		req.SessionID, req.SessionEpoch = id, epoch
		req.Topics[0].Partitions[0].Partition = int32(first)
		for p := 1; p < n; p++ {
			ask := kmsg.NewFetchRequestTopicPartition()
			ask.Partition = int32(first + p)
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, ask)
		}
		s, code := fs.begin(annAtHost1, req, 0, now)
		held := 0
		for _, s := range fs.all {
			for _, p := range s.index {
				held += p.size()
			}
		}
		if held != fs.held || held > fs.maxBytes() {
			t.Fatalf("%d bytes in %d sessions, accounted as %d; the limit is %d", held, len(fs.all), fs.held, fs.maxBytes())
		}
		return s, code
	}
	small, _ := fetch(0, 0, "small", 0, 10)
	long := strings.Repeat("n", 32_000)
	grown, _ := fetch(0, 0, long, 0, 10)
	if small == nil || grown == nil {
		t.Fatal("no session although the cache has space")
	}
	code := int16(0)
	for epoch := int32(1); code == 0 && int(epoch) <= fs.maxBytes()/len(long)/100+1; epoch++ {
		_, code = fetch(grown.id, epoch, long, int(epoch)*100, 100)
	}
	if code != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("a session that outgrew the memory: error %d", code)
	}
	if s, code := fetch(0, 0, long, 0, fs.maxBytes()/len(long)+1); s != nil || code != 0 {
		t.Errorf("a session larger than the memory: %v, error %d", s, code)
	}
	if s, code := fetch(small.id, 1, "small", 0, 1); s == nil || code != 0 {
		t.Errorf("the session of another client: error %d", code)
	}
	for range 3 { // each takes more than half
		now = now.Add(sessionEvictionAge)
		if s, _ := fetch(0, 0, long, 0, fs.maxBytes()/len(long)*6/10); s == nil {
			t.Error("the idle session was not evicted")
		}
	}
}
