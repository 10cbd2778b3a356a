package groups

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// receipts parses the records that the Java consumers have logged, ignoring an incomplete last
// line.
func receipts(t *testing.T, files map[string]string, topic string) []check.Record {
	t.Helper()
	var all []check.Record
	for name, file := range files {
		data, err := os.ReadFile(file)
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		data = data[:bytes.LastIndexByte(data, '\n')+1]
		for line := range bytes.Lines(data) {
			var r struct {
				check.Record
				Event string `json:"event"`
			}
			if err := json.Unmarshal(line, &r); err != nil {
				t.Fatalf("%s: %q: %v", file, line, err)
			}
			if r.Event == "" {
				r.Client, r.Topic = name, topic
				all = append(all, r.Record)
			}
		}
	}
	return all
}

// observer polls a group's owner znodes and its members' output files, to record who owned and who
// consumed each partition. Its goroutine owns the fields until verify stops it.
type observer struct {
	t        *testing.T
	zk       *zk.Conn
	group    string
	files    map[string]string
	read     map[string]int64 // bytes of each file seen so far
	owners   check.Sightings
	receipts []check.Receipt
	stop     chan struct{}
	done     chan struct{}
}

func observe(t *testing.T, zookeeper, group, topic string, files map[string]string) *observer {
	t.Helper()
	conn, _, err := zk.Connect(strings.Split(zookeeper, ","), 20*time.Second, zk.WithLogger(fixture.QuietLogger{}))
	if err != nil {
		t.Fatal(err)
	}
	o := &observer{t: t, zk: conn, group: group, owners: check.Sightings{Topic: topic}, files: files, read: map[string]int64{},
		stop: make(chan struct{}), done: make(chan struct{})}
	go o.run()
	return o
}

func (o *observer) run() {
	defer close(o.done)
	defer o.zk.Close()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-o.stop:
			return
		case <-tick.C:
			o.lookAtOwners()
			o.lookAtFiles()
		}
	}
}

func (o *observer) lookAtOwners() {
	dir := "/consumers/" + o.group + "/owners/" + o.owners.Topic
	children, _, err := o.zk.Children(dir)
	if err != nil {
		return // not created yet, or a failover: skip this sample
	}
	held := map[int32][]string{}
	for _, child := range children {
		data, _, err := o.zk.Get(dir + "/" + child)
		n, numErr := strconv.Atoi(child)
		if err != nil || numErr != nil {
			continue
		}
		thread := strings.TrimPrefix(string(data), o.group+"_")
		held[int32(n)] = []string{thread[:max(0, strings.LastIndexByte(thread, '-'))]}
	}
	o.owners.Saw(time.Now(), held)
}

func (o *observer) lookAtFiles() {
	now := time.Now()
	for name, file := range o.files {
		f, err := os.Open(file)
		if err != nil {
			continue
		}
		data, err := io.ReadAll(io.NewSectionReader(f, o.read[name], 1<<30))
		f.Close()
		if err != nil {
			continue
		}
		data = data[:bytes.LastIndexByte(data, '\n')+1]
		o.read[name] += int64(len(data))
		seen := map[int32]bool{}
		for line := range bytes.Lines(data) {
			var r struct {
				Partition *int32 `json:"partition"`
			}
			if json.Unmarshal(line, &r) == nil && r.Partition != nil && !seen[*r.Partition] {
				seen[*r.Partition] = true
				owner, _, _ := strings.Cut(name, " ") // "a again" is member a in its second process
				o.receipts = append(o.receipts, check.Receipt{Owner: owner, Topic: o.owners.Topic, Partition: *r.Partition, At: now})
			}
		}
	}
}

// verify stops the observer and reports records consumed from a partition that another member
// owned. Double ownership is not observable, since each partition has one owner znode.
func (o *observer) verify(slack time.Duration) []check.Fault {
	o.t.Helper()
	close(o.stop)
	<-o.done
	owned := o.owners.Owned()
	o.t.Logf("%d intervals of ownership, %d receipts", len(owned), len(o.receipts))
	if len(owned) == 0 || len(o.receipts) == 0 {
		o.t.Error("the observer saw nothing")
	}
	return check.ReadByOwner(o.receipts, owned, slack)
}

// awaitReceipts returns when each of the members has received something.
func awaitReceipts(t *testing.T, files map[string]string, members ...string) {
	t.Helper()
	testtool.Eventually(t, 2*harness.StartLimit, func() error {
		n := map[string]int{}
		for _, r := range receipts(t, files, "") {
			n[r.Client]++
		}
		for _, m := range members {
			if n[m] == 0 {
				return fmt.Errorf("%s received nothing; received so far: %v", m, n)
			}
		}
		return nil
	})
}
