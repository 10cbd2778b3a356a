package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// kafkaConfiguration is the file that Kafka runs with, and then the node. Kafka ignores the node's keys.
const kafkaConfiguration = configuration + "broker.id=1\nzookeeper.connect=" + zooKeeperAddress +
	"\nzookeeper.session.timeout.ms=40000\noffsets.topic.replication.factor=1\nlog.cleaner.dedupe.buffer.size=4194304\n"

// migrate fills the Kafka whose jars are in a directory, and starts the node on its data. It adopts stopped
// servers, because the migration stores the absolute paths of running ones. It leaves the migration unfinished.
func (n *node) migrate(ctx context.Context, jars string, contents *formats.Contents) error {
	n.configuration = kafkaConfiguration
	if err := n.prepareStart(); err != nil {
		return err
	}
	const zooKeeperDir = "zookeeper"
	host, port, _ := net.SplitHostPort(zooKeeperAddress) // a valid constant
	zooCfg := fmt.Appendf(nil, "dataDir=%s\nclientPortAddress=%s\nclientPort=%s\n", zooKeeperDir, host, port)
	if err := os.WriteFile(filepath.Join(n.dir, "zoo.cfg"), zooCfg, 0o644); err != nil {
		return err
	}
	zooKeeper, err := n.startJava(ctx, jars, "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg", zooKeeperAddress)
	if err != nil {
		return err
	}
	defer zooKeeper.Kill()
	kafka, err := n.startJava(ctx, jars, "kafka.Kafka", configFile, kafkaAddress)
	if err != nil {
		return err
	}
	defer kafka.Kill()
	var w *writer
	err = n.retry(ctx, func() (err error) {
		w, err = connect(ctx, contents)
		return err
	})
	if err != nil {
		return err
	}
	defer w.close()
	if err := w.fillKafka(); err != nil {
		return err
	}
	w.close()
	const terminated = 128 + int(syscall.SIGTERM) // the JVM's exit code after a clean shutdown
	err = kafka.Stop(time.Minute)
	exit, exited := errors.AsType[*exec.ExitError](err)
	shutDownCleanly := exited && exit.ExitCode() == terminated
	if err != nil && !shutDownCleanly {
		return fmt.Errorf("stopping Kafka: %w", err)
	}
	zooKeeper.Kill()
	_, err = n.command(ctx, "migrate", "adopt", "--config", configFile, "--zookeeper-files", zooKeeperDir,
		"--nodes", "1@"+clusterAddress, "--source-version", "1.1.1", "--link-old-segments")
	if err != nil {
		return err
	}
	if err := n.start(); err != nil {
		return err
	}
	return n.awaitReady(ctx)
}

// startJava starts a server as the node's process, and waits until it listens.
func (n *node) startJava(ctx context.Context, jars, class, config, address string) (_ *testtool.Process, err error) {
	cmd := exec.Command("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), class, config)
	cmd.Dir = n.dir
	if n.process, err = testtool.StartIn(n.dir, class, cmd); err != nil {
		return nil, err
	}
	return n.process, n.retry(ctx, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// fillKafka writes formats.OldTopics, offsets of both kinds, and znodes.
func (w *writer) fillKafka() error {
	for _, old := range formats.OldTopics {
		if err := errors.Join(w.fillOldTopic(old), w.commitOffsets(old.Name), w.writeOffsetZnodes(old.Name)); err != nil {
			return err
		}
	}
	return w.writeZnodes("kafka")
}

// fillOldTopic writes several segments to partition 0. Partition 1 gets only an active segment, which a migration
// converts instead of linking it.
func (w *writer) fillOldTopic(old formats.OldTopic) error {
	configs := map[string]string{"retention.ms": "-1", "segment.bytes": "1024", "message.format.version": []string{"0.8.2", "0.10.2"}[old.Magic]}
	if err := w.createTopicWith(old.Name, configs); err != nil {
		return err
	}
	codecs := []kgo.CompressionCodec{kgo.NoCompression()}
	if old.Compressed {
		codecs = []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression()}
	}
	for _, codec := range codecs {
		client, err := w.client(kgo.MaxVersions(kversion.V0_10_2()), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(codec))
		if err != nil {
			return err
		}
		for _, partition := range []int32{0, 0, 0, 1} {
			if err := w.contents.Produce(w.ctx, client, old.Name, partition, formats.Plain); err != nil {
				return err
			}
		}
	}
	for _, records := range w.contents.Topics[old.Name].Partitions {
		for i := range records {
			records[i].Headers = nil // neither format has them
			if old.Magic == 0 {
				records[i].Timestamp = -1
			}
		}
	}
	return nil
}
