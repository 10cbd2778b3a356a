package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	topic     = "demo"
	groupName = "demo"
)

// memberKind is a consumer implementation and the command that runs it.
type memberKind struct {
	name    string
	command func(ctx context.Context, zookeeper string) *exec.Cmd
}

// chooseMembers selects Kafka 0.8.2.2's Java consumer if Java and its jars are installed, and
// `barnabas consume --zookeeper` otherwise.
func chooseMembers(bin, tools string) memberKind {
	jars := filepath.Join(tools, "kafka-0.8.2.2", "lib")
	classes := filepath.Join(tools, "classes")
	java, err := exec.LookPath("java")
	_, err2 := os.Stat(jars)
	_, err3 := os.Stat(filepath.Join(classes, "HighLevelConsumer082.class"))
	if err == nil && err2 == nil && err3 == nil {
		return memberKind{"Apache Kafka 0.8.2.2 high-level consumers (Java)", func(ctx context.Context, zookeeper string) *exec.Cmd {
			return exec.CommandContext(ctx, java,
				"-Xmx256m",
				"-XX:+UseSerialGC",
				"-cp", classes+string(os.PathListSeparator)+filepath.Join(jars, "*"),
				"HighLevelConsumer082",
				"--zookeeper", zookeeper,
				"--group", groupName,
				"--topic", topic,
				"--fetch-max-bytes", "4194304",
				"--auto-commit-ms", "1000",
				"--from", "smallest",
			)
		}}
	}
	return memberKind{"barnabas consume --zookeeper (Java not found)", func(ctx context.Context, zookeeper string) *exec.Cmd {
		return exec.CommandContext(ctx, bin, "consume", "--zookeeper", zookeeper, "--group", groupName, "--topic", topic,
			"--fetch-max-bytes", "4194304", "--auto-commit-interval", "1s", "--from-beginning", "--format", "digest")
	}}
}

// startMember starts consumer i and records its deliveries in the ledger.
func (d *demo) startMember(ctx context.Context, i int) error {
	cmd := d.kind.command(ctx, d.zookeeper)
	cmd.Stdout = &lineWriter{handle: func(line []byte) {
		if r, ok := parseRecord(line); ok {
			d.ledger.receive(i, r.partition, r.offset, r.key, r.digest)
		}
	}}
	p, err := d.start(fmt.Sprintf("member-%d", i+1), cmd)
	if err == nil {
		d.members = append(d.members, p)
	}
	return err
}

// waitSettled returns the shares once every partition has an owner, every member owns one, and two
// reads agree.
func (d *demo) waitSettled(ctx context.Context, members int) (map[string][]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var previous map[string][]int64
	for {
		shares, err := d.shares()
		total := 0
		for _, claims := range shares {
			total += len(claims)
		}
		if err == nil &&
			total == d.partitions &&
			len(shares) == min(members, d.partitions) &&
			maps.EqualFunc(shares, previous, slices.Equal) {
			return shares, nil
		}
		previous = shares
		if !clock.Sleep(ctx, 200*time.Millisecond) {
			return nil, fmt.Errorf("the group did not stabilize within a minute: shares %s, %v", sharesText(shares), err)
		}
		if err := d.anyEnded(); err != nil {
			return nil, err
		}
	}
}

// shares returns the creation zxids of each member's znodes in /consumers/<group>/owners.
func (d *demo) shares() (map[string][]int64, error) {
	dir := "/consumers/" + groupName + "/owners/" + topic
	out := map[string][]int64{}
	names, _, err := d.zk.Children(dir)
	if err == zk.ErrNoNode {
		return out, nil
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, n := range names {
		owner, stat, err := d.zk.Get(dir + "/" + n)
		if err == zk.ErrNoNode {
			continue
		}
		if err != nil {
			return nil, err
		}
		member := memberOf(string(owner))
		out[member] = append(out[member], stat.Czxid)
	}
	return out, nil
}

// memberOf extracts the consumer ID from an owner znode's data: demo_m1-0 becomes m1.
func memberOf(owner string) string {
	owner = strings.TrimPrefix(owner, groupName+"_")
	if i := strings.LastIndexByte(owner, '-'); i > 0 {
		owner = owner[:i]
	}
	return owner
}

func sharesText(shares map[string][]int64) string {
	names := slices.Sorted(maps.Keys(shares))
	var out []string
	for _, n := range names {
		out = append(out, fmt.Sprint(len(shares[n])))
	}
	return strings.Join(out, " ")
}
