package migrate

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// wordServer responds to every four-letter word with the same text.
func wordServer(t *testing.T, response string) (addr string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if _, err := io.ReadFull(conn, make([]byte, 4)); err == nil {
				fmt.Fprint(conn, response)
			}
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

const askingConnection = " /127.0.0.1:40000[0](queued=0,recved=1,sent=0)\n\n"

func connectionOf(client, session string) string {
	return " /" + client + "[1](queued=0,recved=7,sent=7,sid=" + session + ",lop=PING,est=1,to=30000,lcxid=0x3,lzxid=0x5)\n"
}

func TestCheckListsOtherApplicationsWithTheirHosts(t *testing.T) {
	ephemeral := func(session int64) zkclient.Node { return zkclient.Node{Ephemeral: true, Session: session} }
	first := wordServer(t, connectionOf("10.0.0.1:5000", "0x1")+connectionOf("10.0.0.9:5000", "0x9")+
		connectionOf("10.0.0.7:5000", "0x7")+askingConnection)
	unlisted := wordServer(t, connectionOf("[fd00:0:0:0:0:0:0:2]:5000", "0xff00000000000002")+
		connectionOf("fd00:0:0:0:0:0:0:3:5000", "0x3")+askingConnection)
	refusing := wordServer(t, "cons is not executed because it is not in the whitelist.\n")
	silent := wordServer(t, "")
	_, port := splitAddress(unlisted)
	in := &inspection{cluster: &kafkameta.Cluster{Chroot: "/kafka"}, tree: &zkclient.Tree{
		Nodes: map[string]zkclient.Node{
			"/kafka/brokers/ids/0": ephemeral(9), "/kafka/storm": {},
			"/hbase": {}, "/hbase/master": ephemeral(1), "/hbase/a": ephemeral(1), "/hbase/b": ephemeral(-1<<56 + 2),
			"/solr": {}, "/solr/a": ephemeral(3), "/solr/b": ephemeral(4),
			state.ServersPath: {Data: fmt.Appendf(nil, "server.1=127.0.0.1:2888:3888:participant;0.0.0.0:%d\nversion=1", port)},
		},
		Unreadable: []string{"/rmstore"}, Omitted: []string{"/hive"},
	}}
	h := reopenHost(t, t.TempDir())
	h.ZooKeeper.Addrs = []string{first, refusing, silent}
	ch := h.newChecker()
	var r CheckReport
	r.OtherApplications = ch.checkApplications(t.Context(), in, &r.Findings)
	text := strings.Join(strings.Fields(r.String()), " ")
	for _, want := range []string{
		"/hbase 4 2 10.0.0.1, fd00:0:0:0:0:0:0:2 ", "/solr 3 2 fd00:0:0:0:0:0:0:3, unknown ", "/kafka/storm 1 0 - ",
		"/rmstore at least 1 at least 0 - ", "/hive - - not read", "Of no known application: 1 session from 10.0.0.7 ",
		"sessions in /rmstore, which ACLs hide", "the clients of " + refusing + ", where 4lw", "the clients of " + silent + ", which did not",
		"the hosts of 1 session without", "the switch replaces it", "--leave-znodes /hbase,/kafka/storm,/rmstore,/solr",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, &r)
		}
	}
	expectEqual(t, r.OtherApplications.Applications[0].Sessions[0], Session{"0xff00000000000002", "fd00:0:0:0:0:0:0:2", 1})
	expectEqual(t, r.Blockers(), 0)

	in.tree = &zkclient.Tree{Nodes: map[string]zkclient.Node{"/kafka/brokers/ids/0": ephemeral(9)}}
	var none Findings
	if report := ch.checkApplications(t.Context(), in, &none); report != nil || none != nil {
		t.Errorf("with only Kafka: %+v, %v", report, none)
	}
}

func TestConnectionsAreListedThroughTheEnsemblesDialer(t *testing.T) {
	secured := wordServer(t, connectionOf("10.0.0.1:5000", "0x1"))
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return zkclient.Dial(ctx, secured) }
	expectEqual(t, listConnections(t.Context(), []string{wordServer(t, "")}, dial).hosts[1], "10.0.0.1")
}

func TestOnlyAnotherApplicationsZnodesCanBeLeft(t *testing.T) {
	for root, refusal := range map[string]string{
		"/hbase": "", "/hidden": "", "/seen": "", "/hbaze": "names no znode",
		"/hbase/rs": "not the top-level", "/kafka": "not the top-level", "/kafka/consumers": "not the top-level",
		"hbase": "not the top-level", "": "not the top-level",
	} {
		h := reopenHost(t, t.TempDir())
		h.record.LeftZnodes = []string{"/seen"}
		h.UseZooKeeper(zkclient.Servers{}, []string{root})
		in := &inspection{plan: plan{Chroot: "/kafka"}, tree: &zkclient.Tree{
			Nodes: map[string]zkclient.Node{"/hbase": {}, "/hbase/rs": {}, "/hbase2": {}}, Unreadable: []string{"/hidden"}}}
		err := h.newPlanner().leaveZnodes(in)
		if err == nil {
			err = in.findings.Err()
		}
		if refusal != "" {
			expectError(t, err, refusal)
			continue
		}
		noError(t, err)
		left := slices.AppendSeq(in.tree.Unreadable, maps.Keys(in.tree.Nodes))
		if slices.Contains(left, root) || slices.Contains(left, root+"/rs") || !slices.Contains(left, "/hbase2") {
			t.Errorf("without %s, the tree has %v", root, left)
		}
	}
}

func TestLeftZnodesAreRememberedUntilCleared(t *testing.T) {
	h := reopenHost(t, t.TempDir())
	h.record.LeftZnodes, h.record.Phase = []string{"/hbase"}, rolledBack
	h.UseZooKeeper(zkclient.Servers{}, nil)
	expectEqual(t, fmt.Sprint(h.ZooKeeper.Omitted), "[/hbase]")
	h.UseZooKeeper(zkclient.Servers{}, []string{})
	expectEqual(t, len(h.ZooKeeper.Omitted), 0)
}

func TestNodeNeedsItsOwnPortBesideZooKeeper(t *testing.T) {
	const taken = "127.0.0.1:2181"
	for _, c := range []struct {
		settings, taken string
		blockers        int
	}{
		{"", taken, 1}, {"", "", 1}, {"zookeeper.port=2181", taken, 1}, {"zookeeper.port=2181", "", 0},
		{"zookeeper.port=2182", taken, 0}, {"zookeeper.port=-1", taken, 0}, {"zookeeper.listener=127.0.0.2:2181", taken, 0},
	} {
		h := reopenHost(t, t.TempDir())
		h.Properties = settingsOf(c.settings)
		var err error
		h.Config, err = config.Parse(h.Properties, "localhost")
		noError(t, err)
		in := &inspection{plan: plan{LeftZnodes: []string{"/hbase"}}}
		h.newPlanner().requireOwnZooKeeperPort(in, c.taken)
		if in.findings.Blockers() != c.blockers {
			t.Errorf("%+v:\n%s", c, in.findings)
		}
	}
}

func TestInspectionBlocksOnAMisspelledLeftZnode(t *testing.T) {
	h := unconfiguredHost(t)
	putSnapshot(t, h.disks[0].source, withEnsemble(t, h).Tree)
	h.ZooKeeper.Omitted = []string{"/hbaes"}
	in, err := h.inspect(t.Context())
	noError(t, err)
	expectError(t, in.findings.Err(), "names no znode")
}
