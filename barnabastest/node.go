package barnabastest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/server/node"
)

const (
	readyTimeout = time.Minute
	readyPoll    = 5 * time.Millisecond
	logLines     = 200
)

// A Node is one broker. Its ID and addresses (host:port) stay the same across restarts. Its methods are safe for concurrent use.
type Node struct {
	ID        int
	Kafka     string
	ZooKeeper string
	Admin     string // HTTP: web console, health checks and metrics

	peer   string
	config config.Config
	log    logTail

	mu      sync.Mutex
	running *run // nil while stopped
	closed  bool
}

// run is one call of node.Run. err may be read once done is closed.
type run struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func (n *Node) directoryID() string { return "node-" + strconv.Itoa(n.ID) }

// settings returns the keys that differ between nodes.
func (n *Node) settings(dir string) map[string]string {
	return map[string]string{
		"node.id":               strconv.Itoa(n.ID),
		"barnabas.directory.id": n.directoryID(),
		"log.dirs":              filepath.Join(dir, n.directoryID()),
		"listeners":             "PLAINTEXT://" + n.Kafka,
		"zookeeper.listener":    n.ZooKeeper,
		"admin.listener":        n.Admin,
		"cluster.listener":      n.peer,
	}
}

// configure adds the user's settings to the assigned values and validates the result.
func (n *Node) configure(values, settings map[string]string) (err error) {
	for key, value := range settings {
		if _, assigned := values[key]; assigned {
			return fmt.Errorf("%s is assigned by the cluster and cannot be set", key)
		}
		values[key] = value
	}
	if n.config, err = config.Parse(values, "localhost"); err != nil {
		return err
	}
	for _, note := range n.config.Notes {
		if _, set := settings[note.Key]; set {
			err = errors.Join(err, fmt.Errorf("%s: %s", note.Key, note.Why))
		}
	}
	return errors.Join(err, n.config.CheckCertificates())
}

// Start starts the node if it is stopped, and waits up to a minute until it is ready and its replicas are in sync.
// That needs a quorum and the partitions' leaders: after stopping several nodes, use [Cluster.Start].
func (n *Node) Start() error {
	r, err := n.launch()
	if err == nil {
		err = n.awaitReady(r)
	}
	if err != nil {
		return fmt.Errorf("barnabastest: start node %d: %w\n%s", n.ID, err, n.Log())
	}
	return nil
}

func (n *Node) launch() (*run, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, errors.New("the cluster is closed")
	}
	if n.running == nil {
		ctx, cancel := context.WithCancel(context.Background())
		r := &run{cancel: cancel, done: make(chan struct{})}
		n.running = r
		go func() {
			defer close(r.done)
			r.err = node.Run(ctx, n.config, slog.New(slog.NewTextHandler(&n.log, nil)))
		}()
	}
	return n.running, nil
}

func (n *Node) awaitReady(r *run) error {
	client := &http.Client{Transport: new(http.Transport), Timeout: 5 * time.Second}
	defer client.CloseIdleConnections()
	timeout := time.After(readyTimeout)
	for {
		err := n.ready(client)
		if err == nil {
			return nil
		}
		select {
		case <-r.done:
			return errors.Join(errors.New("it stopped before it was ready"), r.err)
		case <-timeout:
			return fmt.Errorf("not ready after %s: %w", readyTimeout, err)
		case <-time.After(readyPoll):
		}
	}
}

func (n *Node) ready(client *http.Client) error {
	resp, err := client.Get("http://" + n.Admin + "/readyz?insync")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reasons, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return errors.New(string(reasons))
	}
	return err
}

// Stop performs a controlled shutdown, as SIGTERM does, and keeps the node's data. It does nothing if the node is stopped.
func (n *Node) Stop() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.running
	if r == nil {
		return nil
	}
	r.cancel()
	<-r.done
	n.running = nil
	if r.err != nil && !errors.Is(r.err, context.Canceled) {
		return fmt.Errorf("barnabastest: node %d: %w", n.ID, r.err)
	}
	return nil
}

// Restart calls [Node.Stop] and then [Node.Start].
func (n *Node) Restart() error {
	if err := n.Stop(); err != nil {
		return err
	}
	return n.Start()
}

func (n *Node) close() error {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	return n.Stop()
}

// Log returns the last 200 lines of the node's log.
func (n *Node) Log() string {
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	return strings.Join(n.log.lines, "")
}

// logTail keeps the last lines of a slog handler, which writes one line per call.
type logTail struct {
	mu    sync.Mutex
	lines []string
}

func (l *logTail) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(0, len(l.lines)+1-logLines):], string(line))
	return len(line), nil
}
