package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

// The node's addresses end up in its metadata. Their ports are below those of testtool.FreePorts, so that a
// node under test cannot reach another test's node at its own former address.
const (
	kafkaAddress     = "127.0.0.1:14092"
	zooKeeperAddress = "127.0.0.1:14181"
	adminAddress     = "127.0.0.1:14080"
	clusterAddress   = "127.0.0.1:14946"
)

// dataDir is the node's log directory, relative to its working directory.
const dataDir = "data"

const configFile = "server.properties"

// configuration has only keys that every release knows.
const configuration = "node.id=1\noffsets.topic.num.partitions=2\nlog.dirs=" + dataDir +
	"\nlisteners=PLAINTEXT://" + kafkaAddress + "\nadvertised.listeners=PLAINTEXT://" + kafkaAddress +
	"\nzookeeper.listener=" + zooKeeperAddress + "\nadmin.listener=" + adminAddress +
	"\ncluster.listener=" + clusterAddress + "\ncluster.advertised.listener=" + clusterAddress + "\n"

// node is the single node that a release's binary runs.
type node struct {
	binary        string
	dir           string // the working directory
	configuration string
	starts        int
	process       *testtool.Process
}

// prepareStart checks the ports and writes the configuration file.
func (n *node) prepareStart() error {
	for _, address := range []string{kafkaAddress, zooKeeperAddress, adminAddress, clusterAddress} {
		listener, err := net.Listen("tcp", address) // the clients must not write to another server
		if err != nil {
			return fmt.Errorf("%s must be free: %w", address, err)
		}
		if err := listener.Close(); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(n.dir, configFile), []byte(n.configuration), 0o644)
}

func (n *node) start() (err error) {
	if err := n.prepareStart(); err != nil {
		return err
	}
	cmd := exec.Command(n.binary, "server", "--config", configFile)
	cmd.Dir = n.dir
	n.starts++
	n.process, err = testtool.StartIn(n.dir, fmt.Sprint("run-", n.starts), cmd)
	return err
}

func (n *node) stop() error {
	if err := n.process.Stop(time.Minute); err != nil {
		return fmt.Errorf("stopping the node: %w", err)
	}
	return nil
}

// kill sends SIGKILL if the node runs, and waits for its exit.
func (n *node) kill() {
	if n.process != nil {
		n.process.Kill()
	}
}

// initialize starts the empty node and makes it a cluster.
func (n *node) initialize(ctx context.Context) error {
	if err := n.start(); err != nil {
		return err
	}
	err := n.retry(ctx, func() error {
		_, err := n.command(ctx, "cluster", "init", "--admin", adminAddress)
		return err
	})
	if err != nil {
		return err
	}
	return n.awaitReady(ctx)
}

func (n *node) awaitReady(ctx context.Context) error {
	client := http.Client{Timeout: 10 * time.Second}
	return n.retry(ctx, func() error {
		response, err := client.Get("http://" + adminAddress + "/readyz")
		if err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("/readyz responds %s", response.Status)
		}
		return errors.Join(err, response.Body.Close())
	})
}

// retry repeats try while the node is starting.
func (n *node) retry(ctx context.Context, try func() error) error {
	for {
		err := try()
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case !n.process.Alive():
			return errors.New("the node has exited")
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// backUp writes a metadata backup, unless the release lacks that command.
func (n *node) backUp(ctx context.Context, file string) error {
	help, err := n.command(ctx, "cluster", "--help")
	if err != nil || !strings.Contains(help, "\n  backup ") {
		return err
	}
	_, err = n.command(ctx, "cluster", "backup", file, "--admin", adminAddress)
	return err
}

// command runs a subcommand of the release and returns its output.
func (n *node) command(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, n.binary, args...)
	cmd.Dir = n.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("barnabas %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

func (n *node) hasSnapshot() (bool, error) {
	live, err := livedata.Resolve(filepath.Join(n.dir, dataDir))
	if err != nil {
		return false, err
	}
	snapshots, err := filepath.Glob(filepath.Join(live, "raft", "snapshots", "*.snap"))
	return len(snapshots) > 0, err
}

// copyData copies the stopped node's data directory. Unlike os.CopyFS, cp keeps permissions, times and hard links.
func (n *node) copyData(ctx context.Context, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-a", filepath.Join(n.dir, dataDir), to).CombinedOutput(); err != nil {
		return fmt.Errorf("copying the data directory: %w: %s", err, out)
	}
	return nil
}
