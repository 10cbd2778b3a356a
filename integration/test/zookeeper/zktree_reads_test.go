package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// threeNodes starts a cluster, and returns the controller and its followers.
func threeNodes(t *testing.T) (c *harness.Cluster, leader, second, third *harness.Node) {
	c = harness.Start(t, harness.Options{Nodes: 3, Struck: true, Proxied: true})
	leader = c.Node(harness.Controller(t, c.Brokers()))
	return c, leader, c.Nodes[leader.ID%3], c.Nodes[(leader.ID+1)%3]
}

func (s session) data(znode string) string {
	body := jute.NewDecoder(s.call(jute.OpGetData, &jute.PathWatch{Path: znode}).Body)
	return body.String()
}

func (s session) children(dir string) []string {
	body := jute.NewDecoder(s.call(jute.OpGetChildren, &jute.PathWatch{Path: dir}).Body)
	return body.Strings()
}

func duration(f func()) time.Duration {
	begun := time.Now()
	f()
	return time.Since(begun)
}

// The reader's node is still syncing each entry when the other two have committed it.
func TestReadsSeeWritesOfOtherNodes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		_, leader, second, slow := threeNodes(t)
		reader := openSession(t, slow.ZooKeeper)
		for _, at := range []*harness.Node{leader, second} {
			writer, dir := openSession(t, at.ZooKeeper), "/"+at.Name
			slow.Strike("sync=30ms")
			create := func(path string, flags int32) *jute.CreateRequest {
				return &jute.CreateRequest{Path: dir + path, ACL: jute.OpenACL, Flags: flags}
			}
			for _, step := range []struct {
				name  string
				write func()
				seen  func() bool
			}{
				{"create", func() { writer.put(dir, "old") }, func() bool { return reader.exists(dir) }},
				{"setData", func() { writer.put(dir, "new") }, func() bool { return reader.data(dir) == "new" }},
				{"sequential create", func() { writer.call(jute.OpCreate, create("/", jute.FlagSequential)) },
					func() bool { return slices.Equal(reader.children(dir), []string{"0000000000"}) }},
				{"delete", func() { writer.remove(dir + "/0000000000") }, func() bool { return !reader.exists(dir + "/0000000000") }},
				{"multi", func() {
					writer.call(jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: jute.OpCreate, Record: create("/a", 0)}, {Op: jute.OpCreate, Record: create("/a/b", 0)}}})
				}, func() bool {
					body := jute.NewDecoder(reader.call(jute.OpDescendants, &jute.Path{Path: dir}).Body)
					return body.Int() == 2
				}},
				{"ephemeral create", func() { writer.call(jute.OpCreate, create("/lock", jute.FlagEphemeral)) }, func() bool {
					body := jute.NewDecoder(reader.call(jute.OpMultiRead, &jute.Multi{Parts: []jute.Part{{Op: jute.OpGetData, Record: &jute.PathWatch{Path: dir + "/lock"}}}}).Body)
					return jute.Op(body.Int()) == jute.OpGetData
				}},
				{"closeSession", func() { writer.call(jute.OpClose, noBody{}) }, func() bool { return !reader.exists(dir + "/lock") }},
			} {
				time.Sleep(100 * time.Millisecond) // the node has no earlier entry to sync
				if step.write(); !step.seen() {
					t.Errorf("a read on node %d misses a %s on node %d", slow.ID, step.name, at.ID)
				}
			}
		}
	})
}

type noBody struct{}

func (noBody) Append(b []byte) []byte { return b }

// The reader's broker has not even received each change when the other two have committed it.
func TestDescriptionsSeeChangesOfOtherBrokers(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c, leader, second, far := threeNodes(t)
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		writer, reader := openSession(t, second.ZooKeeper), openSession(t, far.ZooKeeper)
		client := harness.Client(t, c.Brokers())
		retention := func() string {
			request := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
				{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"retention.ms"}}}}
			resp, err := request.RequestWith(t.Context(), client.Broker(far.ID))
			must(t, err)
			return *resp.Resources[0].Configs[0].Value
		}
		retention()
		c.Links.Delay(leader.Name, far.Name, 20*time.Millisecond)
		for n := range 6 {
			want := fmt.Sprint(1000 + n)
			if n%2 == 0 {
				writer.put("/config/topics/t", configDoc("retention.ms", want))
			} else {
				request := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
					ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &want}}}}}
				_, err := request.RequestWith(t.Context(), client.Broker(second.ID))
				must(t, err)
			}
			if got := retention(); got != want {
				t.Errorf("DescribeConfigs returns %s after the change to %s", got, want)
			}
		}
		_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "t")
		if must(t, err); reader.exists("/brokers/topics/t") {
			t.Error("a deleted topic still has its znode")
		}
	})
}

func TestReadsAreHeldBrieflyAndOnlyForTheirZnode(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const atOnce, brief = 10 * time.Millisecond, 300 * time.Millisecond
		_, leader, second, third := threeNodes(t)
		writer, reader := openSession(t, leader.ZooKeeper), openSession(t, third.ZooKeeper)
		writer.put("/written", "1")
		writer.put("/other", "1")
		readsWhile := func(fault, want string) {
			t.Helper()
			for _, read := range []struct {
				znode, want string
				limit       time.Duration
			}{{"/other", "1", atOnce}, {"/written", want, brief}, {"/written", want, atOnce}} {
				var got string
				if took := duration(func() { got = reader.data(read.znode) }); took > read.limit || got != read.want {
					t.Errorf("while %s, reading %s takes %v and returns %q", fault, read.znode, took, got)
				}
			}
		}

		time.Sleep(100 * time.Millisecond)
		third.Strike("sync=2s")
		writer.put("/written", "2")
		readsWhile("the node's disk is slow", "1")
		if took := duration(func() { writer.put("/config/clients/app", configDoc()) }); took > brief {
			t.Errorf("a slow disk on another node delays a change of a configuration by %v", took)
		}
		third.Strike("")
		time.Sleep(5 * time.Second)

		leader.Strike("sync=2s")
		second.Strike("sync=2s")
		committed := make(chan error)
		go func() {
			_, err := writer.Call(t.Context(), jute.OpSetData, &jute.SetDataRequest{Path: "/written", Data: []byte("3"), Version: -1})
			committed <- err
		}()
		time.Sleep(atOnce)
		readsWhile("no quorum stores the write", "2")
		must(t, <-committed)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// facts are observations by name. Whatever varies between runs is replaced by a placeholder.
type facts map[string]string

func (f facts) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintf(&b, "%s\t%s\n", name, f[name])
	}
	return b.String()
}

func parseFacts(text string) facts {
	f := facts{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		f[name] = value
	}
	return f
}
