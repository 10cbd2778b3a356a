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
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// dialect is one kind of group member, as a process of its own.
type Client struct {
	Name          string
	UsesZooKeeper bool          // it finds its group in ZooKeeper
	Idle          bool          // Members: it waits until it is told to join
	Session       time.Duration // timeout of its session; 0: 6 s
	Command       func(t *testing.T, j JoinConfig) *exec.Cmd
}

// joining is what a member joins.
type JoinConfig struct {
	fixture.Target
	Group, Topic, Name string
	Session            time.Duration
}

// join has a member join that waits for it.
func (m *Member) Join(t *testing.T) {
	t.Helper()
	if _, err := fmt.Fprintf(m.Stdin, "join %s\n", m.ID); err != nil {
		t.Fatal(err)
	}
}

// start starts a member. Its records are in the file, a line each; its standard input stays open until it is stopped.
func (d Client) Start(t *testing.T, to fixture.Target, group, topic, name string) *Member {
	t.Helper()
	if d.Session == 0 {
		d.Session = 6 * time.Second
	}
	cmd := d.Command(t, JoinConfig{Target: to, Group: group, Topic: topic, Name: name, Session: d.Session})
	file, err := os.Create(filepath.Join(t.TempDir(), "lines"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout = file
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	m := &Member{Process: testtool.Start(t, strings.ReplaceAll(d.Name, " ", "-")+"-"+name, cmd), ID: name, File: file.Name(), Stdin: stdin}
	file.Close()
	if !d.Idle {
		m.Join(t)
	}
	return m
}

type Member struct {
	*testtool.Process
	ID, File string
	Stdin    io.WriteCloser
	Killed   bool     // by the test
	parsed   struct { // tests poll the file, so each line is parsed only once
		sync.Mutex
		data    []byte
		records []Position
		others  []string
	}
}

// spot is where a record lies in the one topic of a member.
type Position struct {
	Partition int32
	Offset    int64
}

var consoleLine = regexp.MustCompile(`^Partition:(\d+)\tOffset:(\d+)\t`)

// received returns the records that the member wrote of so far, in its order, and its other lines.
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

// recordOf reads a line that tells of a record; member is who received it, if the process has several and says.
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

// readFrom returns the whole lines of a file behind an offset.
func ReadLines(path string, offset int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.NewSectionReader(f, offset, 1<<30))
	return data[:bytes.LastIndexByte(data, '\n')+1], err
}

// Main runs the tests, or a group member if GoClient started this process.
func Main(m *testing.M) {
	if code, isMember := member.Run(); isMember {
		os.Exit(code)
	}
	os.Exit(m.Run())
}
