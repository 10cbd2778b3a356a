package migration

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// ownDirectory starts the name of the directory that barnabas creates in each of Kafka's and ZooKeeper's.
const ownDirectory = "__barnabas-"

// command returns a subcommand of migrate, or the server, with the arguments that the host needs.
func (s *scenario) command(h *reference.Host, step string, extra ...string) *exec.Cmd {
	config := h.Config
	if config == "" {
		config = h.ZooConfig
	}
	args := []string{"migrate", step, "--config", config}
	switch step {
	case "server":
		args = args[1:]
	case "prepare":
		args = append(args, "--secret-file", filepath.Join(s.Dir, "secret"))
		fallthrough
	case "check":
		args = append(args, "--override", fmt.Sprint("cluster.port=", h.Ports.Cluster), "--override", fmt.Sprint("admin.port=", h.Ports.Admin))
		args = append(args, s.authorizerOverrides(h)...)
	case "switch":
		args = append(args, "--no-supervisor", "--state-dir", filepath.Join(h.Dir, "switch"), fmt.Sprint("--port=", s.switchPort))
		fallthrough
	case "rehearse":
		args = append(args, "--unit=") // the machine may have the package installed
	case "rollback":
		args = append(args, "--state-dir", filepath.Join(h.Dir, "switch"))
	case "adopt":
		if h.Config != "" && s.copiedFiles {
			args = append(args, "--zookeeper-files", s.Ensemble[0].ZooData)
		}
	}
	cmd := exec.Command(s.binary, append(args, extra...)...)
	cmd.Env = []string{} // barnabas would read the tests' variables as settings
	if s.adapt != nil {
		s.adapt(h, cmd)
	}
	return cmd
}

// run runs a step on the hosts at the same time, and returns the first host's standard output.
func (s *scenario) run(hosts []*reference.Host, step string, extra ...string) string {
	s.t.Helper()
	var out bytes.Buffer
	var running []*testtool.Process
	for i, h := range hosts {
		cmd := s.command(h, step, extra...)
		if i == 0 {
			cmd.Stdout = &out
			if *demo {
				cmd.Stderr = &out
			}
		}
		running = append(running, s.Start(h.Dir, step, cmd))
	}
	for _, p := range running {
		if err := p.WaitFor(timeout); err != nil {
			s.t.Fatalf("%s: %v\n%s\n%s", p.Log, err, p.Tail(20), out.String())
		}
	}
	if *demo && len(hosts) > 0 {
		text := fmt.Sprintf("\n$ barnabas migrate %s --config server.properties %s\n%s", step, strings.Join(extra, " "), out.String())
		fmt.Println(strings.NewReplacer("\n", "\n        ", s.Dir+"/", "").Replace(text))
	}
	return out.String()
}

// interrupt kills a step on all hosts, later each time, until it ends by itself or has had most of a second.
func (s *scenario) interrupt(step string, extra ...string) {
	for delay := 20 * time.Millisecond; delay < 800*time.Millisecond && !*demo; delay += delay / 2 {
		var running []*testtool.Process
		for _, h := range s.Hosts {
			running = append(running, s.Start(h.Dir, step+"-killed", s.command(h, step, extra...)))
		}
		time.Sleep(delay)
		if !slices.ContainsFunc(running, (*testtool.Process).Alive) {
			return
		}
		for _, p := range running {
			p.Kill()
		}
	}
}

func (s *scenario) prepare() {
	s.must(os.WriteFile(filepath.Join(s.Dir, "secret"), []byte(rand.Text()+"\n"), 0o600))
	s.run(s.Hosts, "check")
	s.interrupt("prepare")
	s.run(s.Hosts, "prepare")
}

func (s *scenario) refused(h *reference.Host, want, step string, extra ...string) {
	s.t.Helper()
	p := s.Start(s.t.TempDir(), step, s.command(h, step, extra...))
	if err := p.WaitFor(timeout); err == nil || !strings.Contains(p.Tail(100), want) {
		s.t.Errorf("migrate %s: %v, want a refusal with %q:\n%s", step, err, want, p.Tail(100))
	}
}

// refusalsWhileKafkaRuns tries the steps that come too early. The rest of the scenario shows that they did no harm.
func (s *scenario) refusalsWhileKafkaRuns() {
	if *demo {
		return
	}
	s.refused(s.Brokers[0], "Kafka", "adopt")
	var report struct{ Topics, Partitions int }
	s.must(json.Unmarshal([]byte(s.run(s.Brokers[:1], "check", "-o", "json")), &report))
	if report.Topics != len(s.topics) || report.Partitions <= report.Topics {
		s.t.Errorf("check reports %+v, want %d topics", report, len(s.topics))
	}
}

// adopt adopts the stopped brokers, from the live ZooKeeper if it still runs, and returns the source's checksums from before.
func (s *scenario) adopt() map[string]string {
	sums, live := s.checksums(), s.Ensemble[0].ZooKeeper.Alive()
	if live {
		s.run(s.Brokers, "adopt")
		s.StopZooKeeper()
		for file, sum := range s.checksums() { // ZooKeeper wrote until now
			if strings.Contains(file, "version-2") {
				sums[file] = sum
			}
		}
		if others := s.Hosts[len(s.Brokers):]; len(others) > 0 {
			s.run(others, "adopt")
		}
	} else {
		s.interrupt("adopt")
		others := s.Hosts[len(s.Brokers):]
		s.run(others, "adopt")
		s.startNodes(others)
		s.run(s.Brokers, "adopt")
		for _, p := range s.nodes {
			p.Kill()
		}
		s.interrupt("server")
	}
	s.startNodes(s.Hosts)
	s.eventually(func() error {
		for _, p := range s.nodes {
			if !p.Alive() {
				s.t.Fatalf("%s:\n%s", p.Log, p.Tail(20))
			}
		}
		for _, addr := range append(s.Bootstrap(), s.ZooKeeperAddrs()...) {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			conn.Close()
		}
		return nil
	})
	return sums
}

func (s *scenario) startNodes(hosts []*reference.Host) {
	s.nodes = nil
	for _, h := range hosts {
		s.nodes = append(s.nodes, s.Start(h.Dir, "barnabas", s.command(h, "server")))
	}
}

func (s *scenario) stopBarnabas() {
	for _, p := range s.nodes {
		s.must(p.Signal(syscall.SIGTERM))
	}
	for _, p := range s.nodes {
		s.must(p.WaitFor(timeout))
	}
}

// startGuard is the directory that keeps Kafka from starting until a rollback.
const startGuard = "barnabas_has_replaced_kafka"

// startGuardedKafka does what a watchdog or a reboot would.
func (s *scenario) startGuardedKafka(h *reference.Host) {
	s.t.Helper()
	cmd := reference.ServerJVM(s.t, s.Release.Command(s.t, "kafka.Kafka", h.Config))
	if s.security != nil {
		cmd.Args = slices.Insert(cmd.Args, 1, s.security.jvm()...)
	}
	p := s.Start(h.Dir, "guarded-kafka", cmd)
	err := p.WaitFor(timeout)
	if out := p.Tail(2000); err == nil || p.Alive() || !strings.Contains(out, "parseTopicPartitionName") {
		s.t.Fatalf("Kafka should fail at %s: %v\n%s", startGuard, err, p.Tail(30))
	}
}

func (s *scenario) rollBack() {
	s.StartZooKeeper()
	if !*demo {
		s.startGuardedKafka(s.Brokers[0])
	}
	s.interrupt("rollback")
	s.run(s.Hosts, "rollback")
	// librdkafka can disconnect permanently if a starting Kafka lists no brokers. Unlike the restart that
	// the rollback asks for, a pause still shows that Kafka accepts the producer's ID and sequence numbers.
	s.signalLibrdkafka(syscall.SIGSTOP)
	s.StartKafka(s.Brokers...)
	s.AwaitMetadata()
	s.signalLibrdkafka(syscall.SIGCONT)
}

func (s *scenario) signalLibrdkafka(signal syscall.Signal) {
	if s.librdkafka == nil { // the scenario runs without it
		return
	}
	err := s.librdkafka.Signal(signal)
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scenario) finish() {
	h := s.Brokers[0]
	doctorReportsSpace := func(want bool) {
		s.t.Helper()
		s.eventually(func() error {
			out, _ := exec.Command(s.binary, "cluster", "doctor", "--admin", h.Addr(h.Ports.Admin)).CombinedOutput() // findings change its status
			if !bytes.Contains(out, []byte("high-level")) || bytes.Contains(out, []byte("migrate finish")) != want {
				return fmt.Errorf("doctor should report Kafka's files: %v\n%s", want, out)
			}
			return nil
		})
	}
	doctorReportsSpace(true)
	s.interrupt("finish", "--yes")
	s.run(s.Hosts, "finish", "--yes")
	doctorReportsSpace(false)
	for file := range s.checksums() {
		if strings.HasSuffix(file, ".log") {
			s.t.Errorf("finish left %s", file)
		}
	}
}
