//go:build compat

package groups

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// hosts are the JVMs in which generated applications run: two for each version of Kafka, which have the
// members with even and odd numbers, one for all KafkaConsumers, and one for each MirrorMaker.
//
// A host takes these input lines, and answers the first two with "GROUP started MEMBER",
// "GROUP failed MEMBER" or "GROUP stopped MEMBER":
//
//	start GROUP MEMBER KEY=VALUE...
//	stop GROUP MEMBER
//	fail GROUP       the listeners of the running members throw from now on
//	recover GROUP
//
// It prints "GROUP record TOPIC PARTITION OFFSET MEMBER" for each record, and "GROUP lost TEXT" for a commit
// that did not read back.
type hosts struct {
	t        *testing.T
	dir      string
	programs map[string]string // directories of classes
	inputs   map[string]io.Writer
	odd      map[string]*testtool.Process // by version
	freezing sync.Mutex
	groups   sync.Map // of func(line string)
}

func startHosts(t *testing.T, dir string, apps []application) *hosts {
	h := &hosts{t: t, dir: dir, odd: map[string]*testtool.Process{}, inputs: map[string]io.Writer{}, programs: map[string]string{
		"Host": compileJava(t, testtool.Kafka082, "Host"), "PrintingHandler": compileJava(t, testtool.Kafka111, "PrintingHandler")}}
	for _, a := range apps {
		for member := range 2 {
			if name := a.hostOf(member); h.inputs[name] == nil && a.Listener != mirrorMaker {
				var process *testtool.Process
				h.inputs[name], process = h.start(t, name, javaProgram(t, testtool.Tool("kafka-"+a.Version), h.programs["Host"], "Host"))
				if member == 1 {
					h.odd[a.Version] = process
				}
			}
		}
	}
	h.inputs[modernHost], _ = h.start(t, modernHost, javaProgram(t, testtool.Kafka111, compileJava(t, testtool.Kafka111, modernHost), modernHost))
	return h
}

// start runs a process until t ends, and returns its standard input.
func (h *hosts) start(t *testing.T, name string, args []string) (io.Writer, *testtool.Process) {
	cmd := exec.Command(args[0], args[1:]...)
	input, err := cmd.StdinPipe()
	must(t, err)
	output, child, err := os.Pipe()
	must(t, err)
	defer child.Close()
	cmd.Stdout = child
	process, err := testtool.StartIn(h.dir, name, cmd)
	must(t, err)
	t.Cleanup(process.Kill)
	go func() {
		defer output.Close()
		for lines := bufio.NewScanner(output); lines.Scan(); {
			group, line, _ := strings.Cut(lines.Text(), " ")
			if receive, ok := h.groups.Load(group); ok {
				receive.(func(string))(line)
			}
		}
	}()
	return input, process
}

const modernHost = "ModernHost"

func (a application) hostOf(member int) string { return fmt.Sprint(a.Version, "-", member%2) }

func (h *hosts) send(t *testing.T, host string, words ...string) {
	_, err := fmt.Fprintln(h.inputs[host], strings.Join(words, " "))
	must(t, err)
}

// freeze stops a version's members with odd numbers for longer than their session timeout, as a full garbage
// collection does. Versions take turns, because all their rebalances together would saturate two cores.
func (h *hosts) freeze(version string) {
	h.freezing.Lock()
	defer h.freezing.Unlock()
	must(h.t, h.odd[version].Signal(syscall.SIGSTOP))
	time.Sleep(11 * time.Second)
	must(h.t, h.odd[version].Signal(syscall.SIGCONT))
}
