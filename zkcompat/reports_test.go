package zkcompat_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// wantWord checks the response to a four-letter word for some texts. Those that begin with ! must be absent.
func (n *virtualNode) wantWord(word string, texts ...string) {
	n.t.Helper()
	got := n.word(word)
	for _, text := range texts {
		text, forbidden := strings.CutPrefix(text, "!")
		if strings.Contains(got, text) == forbidden {
			n.t.Errorf("%s has %q: %t\n%s", word, text, forbidden, got)
		}
	}
}

func (n *virtualNode) addBroker(broker int32) {
	n.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: fmt.Sprint("dir", broker), Nonce: "n", WantedId: broker, MinLevel: 1, MaxLevel: n.f.view().Level(),
	}}})
}

func TestModeAndSettingsDescribeThisNode(t *testing.T) {
	for self, mode := range map[id.BrokerID]string{1: "leader", 2: "follower"} {
		identified := func(c *zkcompat.Config) {
			c.Self = func() id.BrokerID { return self }
			c.MaxClientConnections = 60
			c.CurrentClientConnections = func() int { return 70 }
		}
		onVirtualNode(t, nodeOptions{server: identified}, func(_ *testing.T, n *virtualNode) {
			n.wantWord("srvr", "Mode: standalone\n")
			n.addBroker(2)
			n.wantWord("srvr", "Mode: "+mode+"\n", fmt.Sprintf("Zxid: 0x%x\n", int64(n.f.view().ZXID())), "!Clients:")
			n.wantWord("conf", fmt.Sprintf("serverId=%d\n", self), "maxClientCnxns=70\n")
		})
	}
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		n.addBroker(2)
		n.wantWord("stat", "Mode: standalone\n", "Clients:\n")
		n.wantWord("mntr", "!file_descriptor")
	})
}

func TestInternalWordsAreNeverExecuted(t *testing.T) {
	all := func(c *zkcompat.Config) { c.Words = []string{"*"} }
	onVirtualNode(t, nodeOptions{server: all}, func(_ *testing.T, n *virtualNode) {
		n.wantWord("stmk", "stmk is not executed")
		n.wantLog("connection ended", false)
	})
}

func TestDumpListsTheOwnersOfEphemeralZnodes(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		owner, idle := n.session(), n.session()
		owner.create("/lock", "", jute.FlagEphemeral)
		n.addBroker(2)
		hidden, _ := n.f.view().Broker(2)
		n.apply(&statepb.Command{Body: &statepb.Command_SetBrokerVisible{
			SetBrokerVisible: &statepb.SetBrokerVisible{Broker: 2, Epoch: uint64(hidden.Epoch)},
		}})
		n.wantWord("dump", fmt.Sprintf("0x%x:\n\t/lock\n", owner.resp.SessionID), fmt.Sprintf("!0x%x:", idle.resp.SessionID),
			"\t/controller\n", "\t/brokers/ids/1\n", "!/brokers/ids/2")
	})
}

func TestLatencyCoversAllRequestsOfAllConnections(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.session() // it sends no request
		n.wantWord("cons", "lop=SESS", "!lcxid", "!sid=0x0,")
		for _, took := range []time.Duration{50, 10, 30} {
			n.interceptProposals(func(context.Context, *statepb.Command) (*statepb.Result, error) {
				time.Sleep(took * time.Millisecond)
				return nil, nil
			})
			c.must(jute.OpSync, &jute.Path{Path: "/"})
		}
		n.wantWord("cons", "lop=SYNC", "lcxid=0x3", "llat=30,minlat=10,avglat=30,maxlat=50")
		n.wantWord("srvr", "Latency min/avg/max: 10/30.0000/50\n")
		c.addDigest("ann:a")
		n.wantWord("cons", "lop=NA")
	})
}

func TestFiredAndDroppedWatchesAreNotCounted(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		c, leaving := n.session(), n.session()
		c.call(jute.OpExists, watch("/a"))
		c.call(jute.OpExists, pathWatch("/not-watched"))
		leaving.call(jute.OpExists, watch("/b"))
		n.wantWord("wchs", "2 connections watching 2 paths\nTotal watches:2\n")
		n.put("/a", "")
		leaving.must(jute.OpClose, nil)
		n.wantWord("wchs", "0 connections watching 0 paths\nTotal watches:0\n")
	})
}

func TestAdminCommandsBeforeAServerOrAConnectionIsReady(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		var response map[string]any
		keep := func(r map[string]any) { response = r }
		must(zkcompat.New(zkcompat.Config{Backend: n.b})).Command(t.Context(), "srvr", keep)
		if response["error"] != "This ZooKeeper instance is not currently serving requests" {
			t.Error(response)
		}
		n.dial()
		settle()
		n.server.Command(t.Context(), "cons", keep)
		if len(response["connections"].([]any)) != 1 {
			t.Error(response)
		}
	})
}

func TestOnlyAbnormalEndsOfConnectionsAreLogged(t *testing.T) {
	sendAndLeave := func(raw string) func(*virtualNode, *rawClient) {
		return func(_ *virtualNode, c *rawClient) {
			_, _ = c.nc.Write([]byte(raw)) // the log shows a failure
			_ = c.nc.Close()
		}
	}
	for name, c := range map[string]struct {
		end  func(*virtualNode, *rawClient)
		want string
	}{
		"client leaves":    {sendAndLeave(""), ""},
		"session closed":   {func(_ *virtualNode, c *rawClient) { c.must(jute.OpClose, nil) }, ""},
		"session moved":    {func(n *virtualNode, c *rawClient) { n.connect(c.resumption()) }, "session moved to another connection"},
		"truncated length": {sendAndLeave("\x00\x00"), "after 2 bytes of a frame length: unexpected EOF"},
		"truncated frame":  {sendAndLeave("\x00\x00\x00\x09abc"), "frame of 9 bytes truncated after 3: unexpected EOF"},
		"oversized frame":  {sendAndLeave("\x00\x10\x00\x00"), "exceeds the limit of 1048575"},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
			c.end(n, n.session())
			n.wantLog("connection ended", c.want != "")
			n.wantLog(c.want, true)
		})
	}
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		sendAndLeave("")(n, n.dial()) // as a TCP health check does
		n.wantLog("connection ended", false)
		sendAndLeave("\x00\x00\x00\x2dabc")(n, n.dial())
		n.wantLog("frame of 45 bytes truncated after 3", true)
	})
}

func TestLogHasRejectedWritesAndZnodeACLs(t *testing.T) {
	valid := creates("/config/topics/t", `{"version":1,"config":{}}`, 0)
	for name, c := range map[string]struct {
		request rawRequest
		want    string
	}{
		"failed write":    {setRequest("/config/topics/none", "", -1), ""},
		"failed multi":    {multiRequest(valid, removes("/none")), ""},
		"plain znode":     {createRequest("/a", "", 0), ""},
		"multi":           {multiRequest(valid), ""},
		"znode ACL":       {rawRequest{jute.OpSetACL, &jute.SetACLRequest{Path: "/", ACL: jute.OpenACL, Version: -1}}, "znode ACL changed"},
		"read-only znode": {setRequest("/controller", "", -1), "is managed by barnabas"},
		"invalid multi":   {multiRequest(creates("/config/topics/t", "{}", 0)), "version must be 1"},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
			n.session().call(c.request.op, c.request.rec)
			n.wantLog("zookeeper:", c.want != "")
			n.wantLog(c.want, true)
		})
	}
}
