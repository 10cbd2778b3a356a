//go:build compat

package groups

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const sessionTimeout = 4 * time.Second // the shortest that ZooKeeper grants

// library is a client library with a group of its own.
//
// A member takes the arguments BROKERS ZOOKEEPER GROUP ID TOPICS SESSION_MS COMMIT_MS. It prints
// "ready", joins after a line on its standard input and leaves when that ends. It prints
// "record TOPIC PARTITION OFFSET" for each record and "failed" for each failed rebalance attempt.
type library struct {
	name, group, topics string
	command             []string
	bystander           bool // its group has one member, to which nothing happens
}

// compileJava compiles a program in testdata, and returns the directory of its classes.
func compileJava(t *testing.T, jars testtool.Tool, program string) string {
	classes := t.TempDir()
	javac := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-cp", filepath.Join(testtool.Need(t, jars), "*"), "-d", classes, "testdata/"+program+".java")
	if out, err := javac.CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	return classes
}

func javaProgram(t *testing.T, jars testtool.Tool, classes, program string) []string {
	args := testtool.JavaCommand(t.Context(), t, jars, program).Args
	args[slices.Index(args, "-cp")+1] += string(os.PathListSeparator) + classes
	return args
}

func libraries(t *testing.T) []library {
	classes := compileJava(t, testtool.Kafka082, "Member")
	jvm := func(jars testtool.Tool) []string { return javaProgram(t, jars, classes, "Member") }
	self, err := os.Executable()
	must(t, err)
	return []library{
		{name: "JVM 0.8.2, two topics", group: "jvm082", topics: mainTopic + "," + doomedTopic, command: jvm(testtool.Kafka082)},
		{name: "JVM 1.1, wildcard", group: "jvm111", topics: "t-.*", command: jvm(testtool.Kafka111)},
		{name: generatedIDs, group: "generated", topics: mainTopic, command: slices.Insert(jvm(testtool.Kafka082), 1, "-DgeneratedId=true")},
		{name: "JVM 0.8.2, bystander", group: "bystander", topics: mainTopic, command: jvm(testtool.Kafka082), bystander: true},
		{name: "pykafka", group: "pykafka", topics: mainTopic, command: []string{testtool.Need(t, testtool.PyKafka), "testdata/member.py"}},
		{name: "kafka-node", group: "kafka-node", topics: mainTopic,
			command: []string{"env", "NODE_PATH=" + filepath.Join(testtool.Need(t, testtool.Node), "node_modules"), "node", "testdata/member.js"}},
		{name: "wvanbergen/kafka stand-in", group: "wvanbergen", topics: mainTopic, command: []string{"env", standInEnv + "=wvanbergen", self}},
		{name: "poseidon_cluster stand-in", group: "poseidon", topics: mainTopic, command: []string{"env", standInEnv + "=poseidon", self}},
	}
}

// livenessMember is the process of one consumer. Its ZooKeeper connections pass through run.network.
type livenessMember struct {
	*testtool.Process
	input io.WriteCloser
}

// startMember returns once the process is ready to join, so that its startup disturbs no measurement.
func (r *run) startMember(l library, number int) livenessMember {
	name := fmt.Sprint(l.group, "-", number)
	var servers []string
	for i, server := range r.cluster.zooKeeper {
		addr, err := r.network.Add(fmt.Sprint(i), name, server, proxy.Always("client"))
		must(r.t, err)
		servers = append(servers, addr)
	}
	cmd := exec.Command(l.command[0], l.command[1:]...)
	cmd.Args = append(cmd.Args, strings.Join(r.cluster.kafka, ","), strings.Join(servers, ","), l.group, fmt.Sprint("m", number), l.topics,
		fmt.Sprint(sessionTimeout.Milliseconds()), fmt.Sprint(commitEvery.Milliseconds()))
	input, err := cmd.StdinPipe()
	must(r.t, err)
	output, child, err := os.Pipe() // StdoutPipe would lose the last lines of a process that exits
	must(r.t, err)
	cmd.Stdout = child
	process, err := testtool.StartIn(r.dir, name, cmd)
	child.Close()
	must(r.t, err)
	r.t.Cleanup(process.Kill)
	lines := bufio.NewScanner(output)
	if !lines.Scan() || lines.Text() != "ready" {
		r.t.Fatalf("%s did not start:\n%s", name, process.Tail(20))
	}
	r.background.Go(func() {
		defer output.Close()
		for lines.Scan() {
			d := delivery{Reader: l.name, Member: number}
			if lines.Text() == "failed" {
				r.recorder.failed(l.name)
			} else if _, err := fmt.Sscanf(lines.Text(), "record %s %d %d", &d.Topic, &d.Number, &d.Offset); err == nil {
				r.recorder.delivered(d)
			} else {
				r.t.Errorf("%s printed %q", name, lines.Text())
			}
		}
	})
	return livenessMember{process, input}
}

func (m livenessMember) join() error {
	_, err := io.WriteString(m.input, "join\n")
	return err
}
