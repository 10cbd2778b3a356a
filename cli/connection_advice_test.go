package cli

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// closedAddr returns a loopback address that refuses connections.
func closedAddr(t *testing.T) string { return fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t)) }

// Every subcommand suggests a remedy when it cannot connect, both at its default address and at one
// given by a flag. The test walks the command tree, so it covers new subcommands too.
func TestCommandsWithoutACluster(t *testing.T) {
	needs := map[string][]string{ // required arguments by subcommand
		"topic create":        {"t"},
		"topic delete":        {"t"},
		"topic describe":      {"t"},
		"topic alter":         {"t", "--partitions", "2"},
		"topic trim":          {"t", "--to", "latest"},
		"produce":             {"-t", "t"},
		"consume":             {"-t", "t"},
		"group describe":      {"g"},
		"group join-sides":    {"g"},
		"group explain":       {"g"},
		"group delete":        {"g"},
		"group reset-offsets": {"g", "--topic", "t", "--to", "1"},
		"cluster init":        {"--wait", "200ms"},
		"group move":          {"g", "--to", "new"},
		"cluster remove":      {"2"},
		"cluster voters":      {"5"},
		"cluster backup":      {filepath.Join(t.TempDir(), "b")},
		"config get":          {"topic", "t"},
		"config list":         {"topic"},
		"config set":          {"topic", "t", "a=b"},
		"config unset":        {"topic", "t", "a"},
		"acl allow":           {"User:u", "read", "topic", "t"},
		"acl deny":            {"User:u", "read", "topic", "t"},
		"acl delete":          {"User:u", "read", "topic", "t"},
		"quota set":           {"--user", "u", "producer_byte_rate=1"},
		"quota unset":         {"--user", "u", "producer_byte_rate"},
		"txn describe":        {"x"},
		"txn abort":           {"x"},
		"user set":            {"u"},
		"user delete":         {"u"},
		"zk ls":               {"/"},
		"zk get":              {"/"},
		"zk set":              {"/a", "b"},
		"zk create":           {"/a"},
		"zk delete":           {"/a"},
		"zk stat":             {"/a"},
		"zk import":           {"--from", closedAddr(t)},
		"cluster cleanup":     {"groups", "g"},
		"cluster restore":     {"--drill"},
		"topic restore":       {"t"},
		"topic repair":        {"t:0"},
		"backup release":      {"1-42-20260131T120000.000Z"},
		"topic elect":         {"--all"},
		"topic reassign":      {"t", "--cancel"},
		"mirror create":       {"m", "--from", closedAddr(t)},
		"mirror alter":        {"m", "--acls"},
		"mirror describe":     {"m"},
		"mirror verify":       {"m"},
		"mirror pause":        {"m"},
		"mirror resume":       {"m"},
		"mirror move-group":   {"m", "--group", "g"},
		"mirror promote":      {"m"},
		"mirror failover":     {"m"},
		"mirror delete":       {"m"},
	}
	t.Setenv("XDG_CONFIG_HOME", t.TempDir()) // a developer's default profile would supply a real cluster
	for _, name := range []string{"PROFILE", "BOOTSTRAP_SERVER", "ADMIN", "ZOOKEEPER"} {
		t.Setenv("BARNABAS_"+name, "")
	}
	asked := 0
	var walk func(*cobra.Command, string)
	walk = func(cmd *cobra.Command, path string) {
		for _, sub := range cmd.Commands() {
			walk(sub, strings.TrimSpace(path+" "+sub.Name()))
		}
		for _, e := range connect.Hints {
			f := cmd.Flags().Lookup(e.Flag)
			needsNoCluster := path == "data set-aside" // it only asks a broker that holds the directory
			if f == nil || f.DefValue == "" || cmd.HasSubCommands() || needsNoCluster {
				continue
			}
			asked++
			args := append(strings.Fields(path), needs[path]...)
			if cmd.Flag("admin") != nil {
				r := run(t, "a line\n", append(args, "--admin", "http://"+closedAddr(t)+"/")...)
				if !connect.IsDialError(r.failure) || !strings.HasSuffix(r.failure.Error(), ": start that broker, or correct --admin") {
					t.Errorf("%s with a URL: %v", path, r.failure)
				}
			}
			r := run(t, "a line\n", append(args, "--"+e.Flag, closedAddr(t))...)
			if r.failure == nil || !strings.HasSuffix(r.failure.Error(), ": start that broker, or correct --"+e.Flag) {
				t.Errorf("%s: %v", path, r.failure)
			}
			root := New(Streams{In: strings.NewReader("a line\n"), Out: io.Discard, Err: io.Discard}, "")
			sub, _, err := root.Find(args)
			if err != nil {
				t.Fatal(err)
			}
			_ = sub.Flags().Lookup(e.Flag).Value.Set(closedAddr(t)) // simulates an unreachable default
			root.SetArgs(args)
			if err := root.ExecuteContext(t.Context()); err == nil || !strings.HasSuffix(err.Error(), e.Otherwise) {
				t.Errorf("%s without --%s: %v", path, e.Flag, err)
			}
			break
		}
	}
	walk(New(Streams{}, ""), "")
	if asked < 15 {
		t.Errorf("only %d subcommands were tested", asked)
	}
}

// If the bootstrap broker advertises an unreachable address, the advice names advertised.listeners
// instead of -b.
func TestWrongAdvertisedListener(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	wrong := closedAddr(t)
	host, port, _ := net.SplitHostPort(wrong)
	c.ControlKey(3, func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		b := kmsg.NewMetadataResponseBroker()
		b.Host = host
		fmt.Sscan(port, &b.Port)
		resp.Brokers = append(resp.Brokers, b)
		return resp, nil, true
	})
	r := run(t, "", "group", "list", "-b", c.ListenAddrs()[0])
	if r.failure == nil || !strings.Contains(r.failure.Error(), "a broker advertises "+wrong+", which is unreachable from this host: start that broker, or correct its advertised.listeners") {
		t.Errorf("%v", r.failure)
	}
}

// produce explains that it is waiting for a partition leader.
func TestMissingLeaderIsReported(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	topic, topicID, addr := "t", c.TopicInfo("t").TopicID, c.ListenAddrs()[0]
	c.ControlKey(3, func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		b, tt, p := kmsg.NewMetadataResponseBroker(), kmsg.NewMetadataResponseTopic(), kmsg.NewMetadataResponseTopicPartition()
		host, port, _ := net.SplitHostPort(addr)
		b.Host = host
		fmt.Sscan(port, &b.Port)
		p.ErrorCode, p.Leader, p.Replicas = 5, -1, []int32{7}
		tt.Topic, tt.TopicID, tt.Partitions = &topic, topicID, append(tt.Partitions, p)
		resp.Brokers, resp.Topics, resp.ControllerID = append(resp.Brokers, b), append(resp.Topics, tt), -1
		return resp, nil, true
	})
	c.ControlKey(0, func(req kmsg.Request) (kmsg.Response, error, bool) { // the client may produce anyway
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		for _, asked := range req.(*kmsg.ProduceRequest).Topics {
			tt, p := kmsg.NewProduceResponseTopic(), kmsg.NewProduceResponseTopicPartition()
			p.ErrorCode = kerr.NotLeaderForPartition.Code
			tt.Topic, tt.TopicID, tt.Partitions = asked.Topic, asked.TopicID, append(tt.Partitions, p)
			resp.Topics = append(resp.Topics, tt)
		}
		return resp, nil, true
	})
	begun := time.Now()
	r := run(t, "line\n", "produce", "-b", addr, "-t", "t", "--timeout", "15s")
	if want := "waiting: partition 0 of t has no leader, and its replicas are on brokers [7]; there is no controller either"; strings.Count(r.err, want) != 1 {
		t.Errorf("after %v: %v\n%s", time.Since(begun), r.failure, r.err)
	}
}

// Connection errors vary between attempts, but the stall and its remedy are printed only once.
func TestUnreachableBrokersAreReportedOnce(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	asked := 0
	c.ControlKey(3, func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked++
		if asked == 1 { // let the initial Metadata request succeed
			return nil, nil, false
		}
		return nil, fmt.Errorf("trouble %d", asked), true // closes the connection
	})
	r := run(t, "line\n", "produce", "-b", c.ListenAddrs()[0], "-t", "t", "--timeout", "25s")
	if strings.Count(r.err, "waiting: ") != 1 || strings.Count(r.err, "too few brokers are reachable: see `barnabas cluster status`") != 1 {
		t.Errorf("%v\n%s", r.failure, r.err)
	}
}

// produce explains that it is waiting for a broker with a full disk.
func TestFullDisksAreReported(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(0, func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		for _, asked := range req.(*kmsg.ProduceRequest).Topics {
			tt, p := kmsg.NewProduceResponseTopic(), kmsg.NewProduceResponseTopicPartition()
			p.ErrorCode = kerr.KafkaStorageError.Code
			tt.Topic, tt.TopicID, tt.Partitions = asked.Topic, asked.TopicID, append(tt.Partitions, p)
			resp.Topics = append(resp.Topics, tt)
		}
		return resp, nil, true
	})
	looks := 0
	c.ControlKey(35, func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
		looks++
		if looks == 2 { // one inconclusive check must not cause a second report
			return resp, nil, true
		}
		d := kmsg.NewDescribeLogDirsResponseDir()
		d.TotalBytes, d.UsableBytes = 1<<30, 0
		resp.Dirs = append(resp.Dirs, d)
		return resp, nil, true
	})
	r := run(t, "line\n", "produce", "-b", c.ListenAddrs()[0], "-t", "t", "--timeout", "15s")
	if want := "waiting: the disk is full on brokers [0], which have replicas of t"; strings.Count(r.err, want) != 1 {
		t.Errorf("%v\n%s", r.failure, r.err)
	}
}

func TestSmallISRExplainsOnlyWrites(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	addr := c.ListenAddrs()[0]
	c.ControlKey(3, func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: int32(netip.MustParseAddrPort(addr).Port())}}
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: []int32{0, 1}, ISR: []int32{0}}}}}
		return resp, nil, true
	})
	cl, err := (&connect.Brokers{List: addr}).Client(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if write, read := connect.DiagnoseWait(t.Context(), cl, "t", true), connect.DiagnoseWait(t.Context(), cl, "t", false); !strings.Contains(write, "1 of its 2 replicas in sync") || read != "" {
		t.Errorf("producer: %q, consumer: %q", write, read)
	}
}
