package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// startCluster starts the brokers, unless the options name existing ones, and creates the topic.
func (d *demo) startCluster(ctx context.Context) error {
	if d.brokers == "" {
		if err := d.startDev(ctx); err != nil {
			return err
		}
		var kafka, zookeeper []string
		for _, n := range d.cluster.Nodes {
			kafka, zookeeper = append(kafka, n.Kafka), append(zookeeper, n.ZooKeeper)
		}
		d.brokers, d.zookeeper = strings.Join(kafka, ","), cmp.Or(d.zookeeper, strings.Join(zookeeper, ","))
	}
	replicas := min(3, strings.Count(d.brokers, ",")+1)
	out, err := exec.CommandContext(ctx, d.bin, "topic", "create", topic, "-b", d.brokers, "--partitions", strconv.Itoa(d.partitions),
		"--replication-factor", strconv.Itoa(replicas), "--config", "max.message.bytes=4194304").CombinedOutput()
	if err != nil {
		return fmt.Errorf("create the topic: %w: %s", err, out)
	}
	d.zk, _, err = zk.Connect(strings.Split(d.zookeeper, ","), 20*time.Second, zk.WithLogInfo(false), zk.WithLogger(quiet{}))
	return err
}

// quiet discards go-zookeeper's log messages about the killed broker. Failures surface as errors.
type quiet struct{}

func (quiet) Printf(string, ...any) {}

// startDev starts three brokers and waits until they are ready.
func (d *demo) startDev(ctx context.Context) error {
	dir := filepath.Join(d.dir, "cluster")
	err := d.startServer("dev", "dev",
		"--nodes", "3",
		"--dir", dir,
		"--no-object-store",
		"--kafka-port", strconv.Itoa(d.kafkaPort),
		"--zk-port", strconv.Itoa(d.zkPort),
		"--admin-port", strconv.Itoa(d.admin),
		"--cluster-port", strconv.Itoa(d.peers),
	)
	if err != nil {
		return err
	}
	for {
		if d.cluster, err = devcluster.Read(dir); err == nil {
			return nil
		}
		if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if err := d.anyEnded(); err != nil {
			return err
		}
		if !clock.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// startServer starts a subcommand of barnabas that runs until the demo ends.
func (d *demo) startServer(name string, args ...string) error {
	p, err := d.start(name, exec.Command(d.bin, args...))
	if err == nil {
		d.servers = append(d.servers, p)
	}
	return err
}
