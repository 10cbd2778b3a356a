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

	"github.com/barnabas-mq/barnabas/internal/clock"
)

const (
	topic     = "demo"
	groupName = "demo"
)

// memberKind is a consumer implementation and the command that runs it.
type memberKind struct {
	name    string
	command func(ctx context.Context, zookeeper string, id string) *exec.Cmd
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
		return memberKind{"Apache Kafka 0.8.2.2 high-level consumers (Java)", func(ctx context.Context, zookeeper, id string) *exec.Cmd {
			return exec.CommandContext(ctx, java, "-Xmx256m", "-XX:+UseSerialGC", "-cp", classes+string(os.PathListSeparator)+filepath.Join(jars, "*"),
				"HighLevelConsumer082", "--zookeeper", zookeeper, "--group", groupName, "--topic", topic, "--id", id,
				"--fetch-max-bytes", "4194304", "--auto-commit-ms", "1000", "--from", "smallest")
		}}
	}
	return memberKind{"barnabas consume --zookeeper (Java not found)", func(ctx context.Context, zookeeper, id string) *exec.Cmd {
		return exec.CommandContext(ctx, bin, "consume", "--zookeeper", zookeeper, "--group", groupName, "--topic", topic, "--consumer-id", id,
			"--fetch-max-bytes", "4194304", "--auto-commit-interval", "1s", "--from-beginning", "--format", "digest")
	}}
}

// startMembers starts n consumers and records their deliveries in the ledger.
func (d *demo) startMembers(ctx context.Context, kind memberKind, n int) error {
	for i := range n {
		cmd := kind.command(ctx, d.zookeeper(), fmt.Sprintf("m%d", i+1))
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		p, err := d.spawn(fmt.Sprintf("member-%d", i+1), cmd)
		if err != nil {
			return err
		}
		d.members = append(d.members, p)
		d.wg.Go(func() {
			err := eachLine(out, func(line []byte) {
				if r, ok := parseRecord(line); ok {
					d.ledger.receive(i, r.partition, r.offset, r.key, r.digest)
				}
			})
			p.wait()
			if err != nil {
				d.addFault(fmt.Errorf("output of %s: %w", p.name, err))
			}
		})
	}
	return nil
}

// waitSettled returns when every partition has an owner and every member owns one.
func (d *demo) waitSettled(ctx context.Context, members int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		shares, err := d.shares()
		total := 0
		for _, n := range shares {
			total += n
		}
		if err == nil && total == d.partitions && len(shares) == min(members, d.partitions) {
			return nil
		}
		if !clock.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("the group did not stabilize within a minute: owners %v, %v", shares, err)
		}
		if err := d.anyEnded(); err != nil {
			return err
		}
	}
}

// shares counts each member's partitions in /consumers/<group>/owners.
func (d *demo) shares() (map[string]int, error) {
	dir := "/consumers/" + groupName + "/owners/" + topic
	out := map[string]int{}
	names, _, err := d.zk.Children(dir)
	if err == zk.ErrNoNode {
		return out, nil
	}
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		owner, _, err := d.zk.Get(dir + "/" + n)
		if err == zk.ErrNoNode {
			continue
		}
		if err != nil {
			return nil, err
		}
		out[memberOf(string(owner))]++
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

func sharesText(shares map[string]int) string {
	names := slices.Sorted(maps.Keys(shares))
	var out []string
	for _, n := range names {
		out = append(out, fmt.Sprintf("%s:%d", n, shares[n]))
	}
	return strings.Join(out, " ")
}
