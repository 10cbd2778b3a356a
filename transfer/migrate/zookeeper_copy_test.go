package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// copyAt is the copy of one of three servers.
func copyAt(server int, zxid int64) finalCopy {
	return finalCopy{&zooKeeperServer{ID: server, Voters: []int{1, 2, 3}, Quorum: 2}, zxid, &zkclient.Tree{Zxid: zxid}}
}

func TestBrokersAdoptTheNewestCopyOfAQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		brokers, separate []finalCopy
		refusal           string
	}{
		"equal":               {brokers: []finalCopy{copyAt(1, 9), copyAt(2, 9)}},
		"coordinator ahead":   {brokers: []finalCopy{copyAt(1, 9), copyAt(2, 8), {}}},
		"other broker ahead":  {brokers: []finalCopy{copyAt(1, 7), copyAt(2, 8), copyAt(3, 9)}},
		"separate hosts":      {brokers: []finalCopy{{}, {}}, separate: []finalCopy{copyAt(1, 8), copyAt(3, 9)}},
		"minority":            {brokers: []finalCopy{copyAt(1, 9), {}}, refusal: "servers [2 3]"},
		"same server twice":   {brokers: []finalCopy{copyAt(1, 9), copyAt(1, 9)}, refusal: "servers [2 3]"},
		"voter with observer": {brokers: []finalCopy{copyAt(1, 9), copyAt(4, 9)}, refusal: "servers [2 3]"},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := startExchanges(t, strings.Split(strings.Repeat("s", len(c.brokers)+len(c.separate)), "")...)
			peers := maps.Clone(hosts[0].peers)
			var separate []string
			for i, x := range hosts[len(c.brokers):] {
				serveFinalCopy(x.port, func() ([]byte, error) { return pack(c.separate[i]) })
				separate = append(separate, peers[x.self])
				delete(peers, x.self)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			var wg sync.WaitGroup
			for i, own := range c.brokers {
				g := newGathering(hosts[i].port, hosts[i].self, peers, separate, own)
				g.waiting = hosts[i].waiting
				wg.Go(func() {
					tree, err := g.run(ctx)
					if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) || err == nil && tree.Zxid != 9 {
						t.Errorf("broker %d got %+v, %v", i, tree, err)
					}
				})
			}
			wg.Wait()
		})
	}
}

func TestReadServer(t *testing.T) {
	dir := t.TempDir()
	data, members := filepath.Join(dir, "data"), "server.1=a:1:2\nserver.2=b:1:2:participant;2181\nserver.3=c:1:2\nserver.4=d:1:2:observer\n"
	putFile(t, "2\n", data, "myid")
	putFile(t, members, dir, "dynamic")
	for text, want := range map[string]zooKeeperServer{
		"dataLogDir=/log":               {Dirs: []string{data, "/log"}, Voters: []int{0}, Quorum: 1},
		"server.2=a:1:2;localhost:2181": {Dirs: []string{data}, Voters: []int{0}, Quorum: 1, ClientAddress: "localhost:2181"},
		"server.2=a:1:2;[::1]:2181":     {Dirs: []string{data}, Voters: []int{0}, Quorum: 1, ClientAddress: "[::1]:2181"},
		"server.2=a:1:2;0.0.0.0:2181":   {Dirs: []string{data}, Voters: []int{0}, Quorum: 1, ClientAddress: ":2181"},
		"server.1=a:1:2;a:2181":         {Dirs: []string{data}, Voters: []int{0}, Quorum: 1},
		"dynamicConfigFile=dynamic":     {2, []string{data}, []int{1, 2, 3}, []int{4}, 2, ":2181"},
		members + "group.1=1:2:3":       {2, []string{data}, []int{1, 2, 3}, []int{4}, 3, ":2181"},
	} {
		putFile(t, "dataDir=data\n"+text, dir, "zoo.cfg")
		got, err := readServer("zoo.cfg", dir)
		noError(t, err)
		expectEqual(t, *got, want)
	}
	_, err := readServer("missing.cfg", dir)
	expectError(t, err, "has no dataDir")
}

func TestVerifyReportsLostZnodesAndWhatItCannotCompare(t *testing.T) {
	tree := &zkclient.Tree{Nodes: map[string]zkclient.Node{"/": {}, "/brokers": {}, "/brokers/topics": {}, "/ids": {}, "/deleted": {}}}
	c, parseErr := kafkameta.Parse(tree, "")
	adopted, err := kafkameta.Build(kafkameta.Input{Cluster: c})
	noError(t, errors.Join(parseErr, err))
	verify := func() *compare.Report {
		v := &verification{Host: hostIn(t, started), report: &compare.Report{}, znodes: tree, initial: adopted.View}
		v.compareZnodes()
		return v.report
	}
	noError(t, verify().Err())
	tree.Nodes["/ids"], tree.Nodes["/ids/n0"] = zkclient.Node{Creates: 1}, zkclient.Node{}
	delete(tree.Nodes, "/deleted")
	expectError(t, verify().Err(), "3 differences")
	tree.Live = true
	expectEqual(t, strings.Contains(verify().String(), "NOT compared"), true)
}

func TestOnlyPreparedBrokersGatherTheFilesOfAStoppedEnsemble(t *testing.T) {
	errGathering := errors.New("gathering")
	for name, c := range map[string]struct {
		change  func(*Host)
		gathers bool
	}{
		"stopped":        {func(*Host) {}, true},
		"unprepared":     {func(h *Host) { h.record.Phase = "" }, false},
		"ZooKeeper host": {func(h *Host) { h.ZooKeeperOnly = true }, false},
		"running":        {func(h *Host) { h.ZooKeeper.Addrs = []string{openPort(t).String()} }, false},
		"port held by a switch": {func(h *Host) {
			h.ZooKeeper.Addrs = []string{openPort(t).String()}
			h.frozen = true
		}, true},
	} {
		h := hostIn(t, prepared)
		putSnapshot(t, h.disks[0].source, withEnsemble(t, h).Tree)
		h.AdoptedConfig = func() (config.Config, error) { return config.Config{}, errGathering }
		c.change(h)
		_, err := h.newZnodeReader().readFinalTree(t.Context())
		if errors.Is(err, errGathering) != c.gathers {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestGatheringAwaitsEveryBrokerThatIsNotLost(t *testing.T) {
	other := startExchanges(t, "s")[0].peers[0]
	h := hostIn(t, prepared)
	h.record.plan = plan{Node: 1, ClusterID: "c", Peers: map[id.BrokerID]string{1: "", 2: other}}
	h.Without = []id.BrokerID{1, 2} // naming itself is reported later, with the plan
	h.AdoptedConfig = func() (config.Config, error) {
		return config.Config{ClusterListen: "127.0.0.1:0", Secret: "s"}, nil
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	h.Waiting = func(reason string) { cancel(errors.New(reason)) }
	_, err := h.newZnodeReader().gatherTree(ctx)
	expectError(t, err, "no host has supplied")

	h.Without = nil
	_, err = h.newZnodeReader().gatherTree(ctx)
	expectError(t, err, "canceled")
	expectError(t, context.Cause(ctx), "waiting for broker 2")
}
