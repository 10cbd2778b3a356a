//go:build compat

package liveness

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// hosts are the JVMs in which generated applications run: one for each version of Kafka, and one for each
// MirrorMaker.
//
// A host takes these input lines, and answers the first two with "GROUP started", "GROUP failed" or
// "GROUP stopped":
//
//	start GROUP MEMBER KEY=VALUE...
//	stop GROUP MEMBER
//	fail GROUP       the listeners of the running members throw from now on
//	recover GROUP
//
// It prints "GROUP record TOPIC PARTITION OFFSET" for each record.
type hosts struct {
	t        *testing.T
	dir      string
	programs map[string]string // directories of classes
	inputs   map[string]io.Writer
	groups   sync.Map // of func(line string)
}

func startHosts(t *testing.T, dir string, apps []application) *hosts {
	h := &hosts{t: t, dir: dir, inputs: map[string]io.Writer{}, programs: map[string]string{
		"Host": compileJava(t, testtool.Kafka082, "Host"), "PrintingHandler": compileJava(t, testtool.Kafka111, "PrintingHandler")}}
	for _, a := range apps {
		if h.inputs[a.Version] == nil && a.Listener != mirrorMaker {
			h.inputs[a.Version] = h.start(t, a.Version, javaProgram(t, testtool.Tool("kafka-"+a.Version), h.programs["Host"], "Host"))
		}
	}
	return h
}

// start runs a process until t ends, and returns its standard input.
func (h *hosts) start(t *testing.T, name string, args []string) io.Writer {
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
	return input
}

func (h *hosts) send(t *testing.T, a application, command string, args ...string) {
	_, err := fmt.Fprintln(h.inputs[a.Version], command, a.group(), strings.Join(args, " "))
	must(t, err)
}
