package switchover

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// runAgents runs an agent for each host until all have ended. The first coordinates.
func runAgents(t *testing.T, hosts ...*host) (statuses []Status) {
	authority, err := trust.SharedAuthority("c", "secret")
	must(t, err)
	openPort := func(job *Job) (*peer.Cluster, error) {
		directory := id.DirectoryID(fmt.Sprint("d", job.Node))
		keys, err := trust.Found(authority, directory, time.Now())
		if err != nil {
			return nil, err
		}
		return peer.New(peer.Config{Listen: job.Listen, Directory: directory, ClusterID: "c", Keys: keys, Incarnation: 1})
	}
	coordinator := fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
	ended := make(chan error)
	for i, h := range hosts {
		job := h.Job
		job.Member = Member{Node: id.BrokerID(i), Attempt: "a", Server: i, Ensemble: []int{0, 1}}
		job.Brokers = []id.BrokerID{0, 1}
		job.Wait = time.Hour
		job.Coordinator = coordinator
		job.Listen = "127.0.0.1:0"
		if i == 0 {
			job.Listen = coordinator
		}
		must(t, h.agentDir.write(jobFile, job))
		go func() { ended <- h.agentDir.Run(t.Context(), openPort) }()
	}
	for range hosts {
		must(t, <-ended)
	}
	for _, h := range hosts {
		status, err := h.agentDir.Follow(t.Context(), io.Discard)
		must(t, err)
		statuses = append(statuses, status)
	}
	return statuses
}

func TestTwoHostsSwitchTogetherOrNotAtAll(t *testing.T) {
	t.Parallel()
	for adoption, want := range map[string]struct {
		phase          Phase
		server, reason string
	}{
		"exit 0":                    {Committed, "barnabas", ""},
		"echo disk is full; exit 1": {Aborted, "Kafka", "node 1: adopt failed"},
	} {
		t.Run(string(want.phase), func(t *testing.T) {
			t.Parallel()
			hosts := []*host{newFakeHost(t), newFakeHost(t)}
			const otherSteps = `[ "$4" != keep-up ] || read line; [ "$4" = adopt ] || exit 0; `
			writeScript(t, hosts[0].Self.Path, otherSteps)
			writeScript(t, hosts[1].Self.Path, otherSteps+adoption)
			for i, status := range runAgents(t, hosts...) {
				if status.Phase != want.phase || !strings.Contains(status.Reason, want.reason) {
					t.Fatalf("host %d has ended as %+v", i, status)
				}
				expectServer(t, hosts[i].Kafka, want.server)
				if isGuarded := exists(StartGuard(hosts[i].ControlFiles.Source)); isGuarded != (want.phase == Committed) {
					t.Errorf("host %d is guarded: %v", i, isGuarded)
				}
			}
		})
	}
}

func TestCoordinatorsPortMustBeFree(t *testing.T) {
	job := Job{Listen: "127.0.0.1:0"}
	must(t, job.CheckPort())
	job.Listen = respondingAt(t, "")
	expectError(t, job.CheckPort(), "pass another --port")
}

// respondingAt returns the address of a server with one response to everything.
func respondingAt(t *testing.T, response string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 100))
			_, _ = io.WriteString(conn, response)
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestProbeDistinguishesAnIsolatedServer(t *testing.T) {
	const header = "\x00\x00\x00\x08\x00\x00\x00\x01"
	const tlsAlert = "\x15\x03\x03\x00\x02\x02\x50"
	hidden := func() string { return respondingAt(t, header+"\x00\x00\x00\x00") }
	unadvertised := []string{hidden(), hidden(), hidden()}
	for _, c := range []struct {
		lock, addr string
		want       readiness
	}{
		{"", "no address", silent},
		{"", respondingAt(t, "This ZooKeeper instance is not currently serving requests"), isolated},
		{"", respondingAt(t, "Zookeeper version: 3.4.10"), serving},
		{"kafka", respondingAt(t, header+"\x00\x00\x00\x00"), isolated},
		{"kafka", respondingAt(t, header+"\x00\x00\x00\x01"), serving},
		{"", respondingAt(t, ""), secured},
		{"kafka", respondingAt(t, ""), secured},
		{"kafka", respondingAt(t, tlsAlert+tlsAlert), secured},
		{"kafka", respondingAt(t, tlsAlert) + ",no address", secured},
		{"kafka", respondingAt(t, tlsAlert) + "," + respondingAt(t, header+"\x00\x00\x00\x00"), isolated},
		{"kafka", respondingAt(t, header+"\x00\x00\x00\x00") + "," + respondingAt(t, tlsAlert), isolated},
		{"kafka", respondingAt(t, tlsAlert) + "," + unadvertised[0], secured},
		{"kafka", unadvertised[1] + "," + respondingAt(t, tlsAlert), secured},
		{"kafka", unadvertised[2] + "," + respondingAt(t, header+"\x00\x00\x00\x01"), serving},
		{"kafka", respondingAt(t, tlsAlert) + "," + respondingAt(t, header+"\x00\x00\x00\x01"), serving},
	} {
		s := Service{Lock: c.lock, Addrs: strings.Split(c.addr, ","), Unadvertised: unadvertised}
		if got := s.probe(t.Context()); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestRollbackChoosesHowToRunAStoppedNode(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	writeScript(t, bin+"/systemctl", "echo LoadState=loaded")
	operator := agentlessJob(bin).Self
	for name, c := range map[string]struct {
		recalled Service
		chosen   string
		want     string // the node's unit, or the refusal
	}{
		"default":           {want: "default.service"},
		"of the switch":     {recalled: Service{Unit: "switch.service"}, want: "switch.service"},
		"chosen":            {recalled: Service{Commands: &Commands{":", ":", operator}}, chosen: "chosen.service", want: "chosen.service"},
		"recalled commands": {recalled: Service{Commands: &Commands{":", ":", operator}}, want: "but not barnabas"},
	} {
		switched := AgentDir(t.TempDir())
		must(t, switched.write(serversFile, servers{Kafka: &Service{Unit: "kafka.service"}, Barnabas: &c.recalled}))
		job := &Job{Rollback: &Rollback{}, Kafka: &Service{Name: "Kafka", Lock: "k"}, Barnabas: Service{Lock: switched.path("node.lock")}}
		err := errors.Join(job.Recall(t.Context(), switched, c.chosen), job.InspectRollback(t.Context(), "default.service", false))
		if got := fmt.Sprint(job.Barnabas.Unit, err); !strings.Contains(got, c.want) || (err == nil) != (job.Barnabas.Unit != "") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
