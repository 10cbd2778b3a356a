package devcluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
)

// child is one running node. err may be read once done is closed.
type child struct {
	nodeManifest
	cmd  *exec.Cmd
	log  string
	done chan struct{}
	err  error
}

// supervisor owns the children and the goroutines that wait for them.
type supervisor struct {
	cfg      Config
	dir      *directory
	children []*child
	stopping chan struct{}
	alive    *os.File // write end of the children's stdin; they stop when it closes
	wg       sync.WaitGroup
}

// start runs every node. On failure the ones that were started are stopped.
func start(c Config, dir *directory) (*supervisor, error) {
	stdin, alive, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close() // the children inherit a copy
	s := &supervisor{cfg: c, dir: dir, stopping: make(chan struct{}), alive: alive}
	for _, n := range dir.manifest.Nodes {
		if err := s.startOne(n, stdin); err != nil {
			s.stop()
			return nil, fmt.Errorf("start node %d: %w", n.ID, err)
		}
	}
	return s, nil
}

func (s *supervisor) startOne(n nodeManifest, stdin *os.File) error {
	ch := &child{nodeManifest: n, log: s.dir.node(n.ID, logName), done: make(chan struct{})}
	out, err := os.OpenFile(ch.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close() // the child inherits a copy
	ch.cmd = exec.Command(s.cfg.Executable, "server", "--stop-with-stdin", "--config", s.dir.node(n.ID, configName))
	ch.cmd.Stdin, ch.cmd.Stdout, ch.cmd.Stderr = stdin, out, out
	ch.cmd.Env = environment(os.Environ(), s.cfg.Set)
	platform.OwnGroup(ch.cmd) // a Ctrl-C reaches dev only, which then stops the nodes
	if err := ch.cmd.Start(); err != nil {
		return err
	}
	s.children = append(s.children, ch)
	s.wg.Go(func() {
		ch.err = ch.cmd.Wait()
		close(ch.done)
	})
	return nil
}

func (s *supervisor) cluster() Cluster {
	at := func(port int) string { return net.JoinHostPort(s.dir.manifest.Hosts.advertised(), strconv.Itoa(port)) }
	var c Cluster
	for _, ch := range s.children {
		c.Nodes = append(c.Nodes, Node{ID: ch.ID, PID: ch.cmd.Process.Pid, Kafka: at(ch.Kafka), ZooKeeper: at(ch.ZooKeeper),
			Admin: at(ch.Admin), Config: s.dir.node(ch.ID, configName)})
	}
	return c
}

// explainAfter is how long nodes may take to become ready before the reason is shown.
const explainAfter = 5 * time.Second

// waitReady polls /readyz until all nodes are ready, one exits, or ReadyTimeout passes.
func (s *supervisor) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.cfg.ReadyTimeout, fmt.Errorf("not ready within %s", s.cfg.ReadyTimeout))
	defer cancel()
	client := &http.Client{Transport: new(http.Transport), Timeout: 2 * time.Second} // without HTTP_PROXY
	defer client.CloseIdleConnections()
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	began := time.Now()
	for _, ch := range s.children {
		for reason, shown := "", ""; ; {
			if err := s.anyDead(); err != nil {
				return err
			}
			ok, why := isReady(ctx, client, s.dir.manifest.Hosts.local(), ch.Admin)
			if ok {
				break
			}
			if ctx.Err() == nil { // keep the real reason rather than the timeout error
				reason = why
			}
			if reason != shown && time.Since(began) >= explainAfter {
				shown = reason
				s.cfg.Log.Warn(fmt.Sprintf("node %d, with admin port %d, is not ready yet: %s", ch.ID, ch.Admin, reason))
			}
			select {
			case <-poll.C:
			case <-ctx.Done():
				if err := s.anyDead(); err != nil {
					return err
				}
				if context.Cause(ctx) == context.Canceled {
					return context.Canceled
				}
				return fmt.Errorf("node %d: %w: %s\n%s", ch.ID, context.Cause(ctx), reason, tail(ch.log))
			}
		}
	}
	return nil
}

// isReady queries one node's /readyz.
func isReady(ctx context.Context, client *http.Client, host string, port int) (ok bool, reason string) {
	url := "http://" + net.JoinHostPort(host, strconv.Itoa(port)) + "/readyz"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err.Error()
	}
	resp, err := client.Do(req)
	if err != nil {
		return false, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err != nil {
		return false, err.Error()
	}
	return resp.StatusCode == http.StatusOK, strings.TrimSpace(string(body))
}

func (s *supervisor) anyDead() error {
	for _, ch := range s.children {
		select {
		case <-ch.done:
			return fmt.Errorf("node %d exited before it was ready (%s)\n%s", ch.ID, ch.exitStatus(), tail(ch.log))
		default:
		}
	}
	return nil
}

// exitStatus must be called only after done is closed.
func (ch *child) exitStatus() string {
	if ch.err == nil {
		return "exit status 0"
	}
	return ch.err.Error()
}

// tail returns the last lines of a node's log, for an error message.
func tail(file string) string {
	f, err := os.Open(file)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > 4096 {
		if _, err := f.Seek(-4096, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimRight(text, "\n"), []byte("\n"))
	return "last lines of " + file + ":\n  " + string(bytes.Join(lines[max(0, len(lines)-12):], []byte("\n  ")))
}

// reportDeaths logs one line for each child that ends before the cluster is stopped.
func (s *supervisor) reportDeaths() {
	for _, ch := range s.children {
		s.wg.Go(func() {
			select {
			case <-s.stopping:
			case <-ch.done:
				select {
				case <-s.stopping: // it ended because it was stopped
				default:
					advice := s.restartAdvice(ch.ID)
					s.cfg.Log.Warn(fmt.Sprintf("node %d exited (%s); %s", ch.ID, ch.exitStatus(), advice))
				}
			}
		})
	}
}

// restartAdvice says how to restart a node. It ends with the command, so that the rest of the line can be
// pasted into a shell. It names the keys of --set, but not their values, which may be passwords.
func (s *supervisor) restartAdvice(node int) string {
	advice := "restart it with: " + shell.Program(s.cfg.Executable, "server").With("--config", s.dir.node(node, configName)).String()
	if len(s.cfg.Set) == 0 {
		return advice
	}
	var keys []string
	for _, setting := range s.cfg.Set {
		key, _, _ := strings.Cut(setting, "=")
		keys = append(keys, key)
	}
	return fmt.Sprintf("add %s to its %s with the values given to --set, then %s",
		strings.Join(keys, " and "), configName, advice)
}

// stop sends SIGTERM to all children, kills those still running after StopTimeout, and waits for the
// supervisor's goroutines.
func (s *supervisor) stop() {
	close(s.stopping)
	timeout := time.NewTimer(s.cfg.StopTimeout)
	defer timeout.Stop()
	for _, ch := range s.children {
		_ = ch.cmd.Process.Signal(syscall.SIGTERM) // fails only if the child has exited
	}
	expired := false
	for _, ch := range s.children {
		if !expired {
			select {
			case <-ch.done:
				continue
			case <-timeout.C:
				expired = true
			}
		}
		select {
		case <-ch.done:
			continue
		default:
		}
		s.cfg.Log.Warn(fmt.Sprintf("node %d did not stop within %s and was killed", ch.ID, s.cfg.StopTimeout), "pid", ch.cmd.Process.Pid)
		_ = ch.cmd.Process.Kill()
		<-ch.done
	}
	_ = s.alive.Close()
	s.wg.Wait()
}
