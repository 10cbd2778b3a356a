package consumers

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Client describes how to run a consumer library as a child process.
type Client struct {
	Name          string
	UsesZooKeeper bool          // coordinates through znodes
	Idle          bool          // Start does not join; the test calls Member.Join
	Session       time.Duration // session timeout; default 6 s
	Command       func(t *testing.T, j JoinConfig) *exec.Cmd

	// serve runs the member in virtual time. It is nil for a client that needs a process.
	serve func(j JoinConfig, system member.System, stdin io.Reader, stdout io.Writer) error
}

// JoinConfig holds the parameters of one member process.
type JoinConfig struct {
	fixture.Target
	Group, Topic, Name string
	Session            time.Duration
}

// Join makes an idle member join its group.
func (m *Member) Join(t *testing.T) {
	t.Helper()
	if _, err := fmt.Fprintf(m.Stdin, "join %s\n", m.ID); err != nil {
		t.Fatal(err)
	}
}

// Start launches a member. Its output goes to Member.File, and its stdin stays open for commands.
func (d Client) Start(t *testing.T, to fixture.Target, group, topic, name string) *Member {
	t.Helper()
	if d.Session == 0 {
		d.Session = 6 * time.Second
	}
	j := JoinConfig{Target: to, Group: group, Topic: topic, Name: name, Session: d.Session}
	file, err := os.Create(filepath.Join(t.TempDir(), "lines"))
	if err != nil {
		t.Fatal(err)
	}
	m := &Member{Name: strings.ReplaceAll(d.Name, " ", "-") + "-" + name, ID: name, File: file.Name()}
	if w := virtual.Of(t); w != nil {
		m.process, m.Stdin = d.startVirtual(t, w, j, file)
	} else {
		defer file.Close()
		cmd := d.Command(t, j)
		cmd.Stdout = file
		if m.Stdin, err = cmd.StdinPipe(); err != nil {
			t.Fatal(err)
		}
		m.process = testtool.Start(t, m.Name, cmd)
	}
	if !d.Idle {
		m.Join(t)
	}
	return m
}

// process is a testtool.Process or a virtualProcess.
type process interface {
	Alive() bool
	Kill()
	Signal(syscall.Signal) error
	Stop(limit time.Duration) error
	WaitFor(limit time.Duration) error
	Tail(lines int) string
}

// Member is a running consumer process. ID is the name that the test gave it.
type Member struct {
	process
	Name     string // for messages
	ID, File string
	Stdin    io.WriteCloser
	Killed   bool     // set by the test when the exit is expected
	parsed   struct { // tests poll the file, so each line is parsed only once
		sync.Mutex
		data    []byte
		records []Position
		others  []string
	}
}

// Position identifies a record in the member's topic.
type Position struct {
	Partition int32
	Offset    int64
}

var consoleLine = regexp.MustCompile(`^Partition:(\d+)\tOffset:(\d+)\t`)

// Received returns the records that the member has logged, in order, and its other output lines.
func (m *Member) Received(t *testing.T) (records []Position, others []string) {
	t.Helper()
	data, err := os.ReadFile(m.File)
	if err != nil {
		t.Fatal(err)
	}
	p := &m.parsed
	p.Lock()
	defer p.Unlock()
	if !bytes.HasPrefix(data, p.data) {
		p.data, p.records, p.others = nil, nil, nil
	}
	data = data[:bytes.LastIndexByte(data, '\n')+1]
	for line := range bytes.Lines(data[len(p.data):]) {
		if r, _, ok := ParseRecord(line); ok {
			p.records = append(p.records, r)
		} else {
			p.others = append(p.others, strings.TrimSpace(string(line)))
		}
	}
	p.data = data
	return slices.Clone(p.records), slices.Clone(p.others)
}

// ParseRecord parses an output line that reports a record. member is set if the line names its
// consumer.
func ParseRecord(line []byte) (r Position, member string, ok bool) {
	if found := consoleLine.FindSubmatch(line); found != nil {
		p, _ := strconv.ParseInt(string(found[1]), 10, 32)
		o, _ := strconv.ParseInt(string(found[2]), 10, 64)
		return Position{int32(p), o}, "", true
	}
	var said struct {
		Partition *int32
		Offset    int64
		Member    string
	}
	if json.Unmarshal(line, &said) != nil || said.Partition == nil {
		return Position{}, "", false
	}
	return Position{*said.Partition, said.Offset}, said.Member, true
}

// ReadLines returns the complete lines of a file from a byte offset on.
func ReadLines(path string, offset int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.NewSectionReader(f, offset, 1<<30))
	return data[:bytes.LastIndexByte(data, '\n')+1], err
}

// Main runs the tests, or a group member if GoClient started this process. It returns the exit code.
func Main(m *testing.M) int {
	if code, isMember := member.Run(); isMember {
		return code
	}
	return m.Run()
}
