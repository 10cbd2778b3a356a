//go:build release

// CI leaves out tests that check the binary in real time.

package operations

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Subcommands shut down cleanly, with exit code 130 on SIGINT and 0 on SIGTERM.
func TestExitCodes(t *testing.T) {
	t.Parallel()
	first := testtool.FreePorts(t, 4)
	supervisor, f := dev(t, filepath.Join(testtool.Folder(t), "cluster"), "--kafka-port", strconv.Itoa(first), "--zk-port", strconv.Itoa(first+1),
		"--admin-port", strconv.Itoa(first+2), "--cluster-port", strconv.Itoa(first+3))
	broker := f.Nodes[0].Kafka
	harness.CreateTopic(t, []string{broker}, "t", 1, 1, nil)
	ends := func(p *testtool.Process, s syscall.Signal, want int) {
		t.Helper()
		if err := p.Signal(s); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		time.Sleep(20 * time.Millisecond) // simultaneous signals may be coalesced
		if time.Since(begun) < 500*time.Millisecond {
			_ = p.Signal(s) // timeout(1) sends it twice; the process may have ended
		}
		code := 0
		if exit := (*exec.ExitError)(nil); errors.As(p.WaitFor(harness.StartLimit), &exit) {
			code = exit.ExitCode()
		}
		if code != want {
			t.Errorf("%s after %v: exit code %d, want %d\n%s", p.Name, s, code, want, p.Tail(5))
		}
	}
	consume := func(from ...string) *testtool.Process {
		p := testtool.Start(t, "consume", exec.Command(harness.Binary(t, false), append([]string{"consume", "-b", broker, "-t", "t"}, from...)...))
		testtool.Eventually(t, harness.StartLimit, func() error {
			if !strings.Contains(p.Tail(5), "hello") {
				return fmt.Errorf("consume printed %q", p.Tail(5))
			}
			return nil
		})
		return p
	}
	cmd := exec.Command(harness.Binary(t, false), "produce", "-b", broker, "-t", "t")
	in, lines, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer lines.Close()
	cmd.Stdin = in
	produce := testtool.Start(t, "produce", cmd)
	if _, err := io.WriteString(lines, "hello\n"); err != nil {
		t.Fatal(err)
	}
	reader := consume("--offset", "earliest")
	ends(produce, syscall.SIGINT, 130)
	ends(reader, syscall.SIGINT, 130)
	ends(consume("--group", "g", "--from-beginning"), syscall.SIGTERM, 0)
	group, err := exec.Command(harness.Binary(t, false), "group", "describe", "g", "-b", broker).CombinedOutput()
	if err != nil || !strings.Contains(string(group), "Empty, 0 members, lag 0") {
		t.Errorf("the member that was ended has not left, or not committed: %v\n%s", err, group)
	}
	ends(supervisor, syscall.SIGINT, 130)
	server := testtool.Start(t, "server", exec.Command(harness.Binary(t, false), "server", "--config", f.Nodes[0].Config))
	harness.AwaitLeaders(t, broker, "t", 1)
	ends(server, syscall.SIGINT, 130)
	server = testtool.Start(t, "server-again", exec.Command(harness.Binary(t, false), "server", "--config", f.Nodes[0].Config))
	harness.AwaitLeaders(t, broker, "t", 1)
	ends(server, syscall.SIGTERM, 0)
}
