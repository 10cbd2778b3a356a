package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// The main classes with which the test binary stands in for a server.
const (
	kafkaStandIn     = "kafka.Kafka"
	zooKeeperStandIn = "org.apache.zookeeper.server.ZooKeeperServerMain"
)

// runStandIn prints a line when it is ready, and returns when its input ends. Kafka locks the directory
// that is its argument, and ZooKeeper prints the address at which it listens.
func runStandIn(class, argument string) {
	if class == kafkaStandIn {
		var held locks
		defer held.release()
		err := held.takeKafka(argument)
		if err != nil {
			panic(err)
		}
		fmt.Println("locked")
	} else {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		defer l.Close()
		fmt.Println(l.Addr())
		go func() { // so that a probe need not wait for its timeout
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				conn.Close()
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // it ends either way
}

// startStandIn returns the line that the process prints. The test fails if the process is killed.
func startStandIn(t *testing.T, class, argument string) (line string) {
	program, err := os.Executable()
	noError(t, err)
	cmd := exec.Command(program, class, argument)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	noError(t, err)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	t.Cleanup(func() { noError(t, errors.Join(in.Close(), cmd.Wait())) })
	_, err = fmt.Fscanln(out, &line)
	noError(t, err)
	return line
}

func expectNoSwitchJob(t *testing.T, h *Host, p plan, c config.Config, refusal string) {
	t.Helper()
	inspect := func(ctx context.Context) (*switchover.Job, error) {
		return h.inspectServers(ctx, p, c, SwitchOptions{})
	}
	expectRefusal(t, h, inspect, refusal)
}

func TestSwitchRefusesTwoKafkaProcesses(t *testing.T) {
	h := hostIn(t, prepared)
	for _, dir := range h.logDirs() {
		startStandIn(t, kafkaStandIn, dir)
	}
	expectNoSwitchJob(t, h, plan{}, config.Config{}, "use directories of log.dirs")
}

func TestSwitchRefusesAZooKeeperWithOtherDirectories(t *testing.T) {
	h := hostIn(t, prepared)
	h.ZooKeeperOnly = true
	other := t.TempDir()
	putFile(t, "dataDir="+other, other, "zoo.cfg")
	var c config.Config
	c.ZooKeeperListen = startStandIn(t, zooKeeperStandIn, filepath.Join(other, "zoo.cfg"))
	expectNoSwitchJob(t, h, plan{Server: &zooKeeperServer{Dirs: h.zooKeeperDirs(h.Properties)}}, c, "but this host was prepared for")
}

func TestSwitchIncludesTheZooKeeperOnABrokersHost(t *testing.T) {
	h := hostIn(t, prepared)
	var kafka locks // this process stands for Kafka
	defer kafka.release()
	noError(t, h.lockKafka(&kafka))
	dir := t.TempDir()
	putFile(t, "dataDir="+dir, dir, "zoo.cfg")
	var c config.Config
	c.ZooKeeperListen = startStandIn(t, zooKeeperStandIn, filepath.Join(dir, "zoo.cfg"))
	commands := struct{ Stop, Start string }{":", ":"}
	for _, prepared := range []*zooKeeperServer{nil, {Dirs: []string{dir}}} {
		p := plan{Server: prepared, Derived: map[string]string{zooKeeperListenerKey: c.ZooKeeperListen}}
		job, err := h.inspectServers(t.Context(), p, c, SwitchOptions{Kafka: commands, ZooKeeper: commands})
		noError(t, err)
		expectEqual(t, job.ZooKeeper.Process.Args[1], zooKeeperStandIn)
	}
}
