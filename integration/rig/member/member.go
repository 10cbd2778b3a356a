// Package member runs Go group members that tests can suspend and kill. Command re-executes the test
// binary with Env and Options set, and its TestMain calls Run. In virtual time, Serve runs a member
// inside the test.
//
// A member joins when it reads a line on standard input, and leaves at EOF. It writes JSON lines to
// standard output: events, and for consumers {"partition":p,"offset":o} per record. Lines from
// concurrent goroutines never interleave.
package member

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Env, when set, makes a process a member: its value is the kind.
const Env = "BARNABAS_MEMBER"

// Options configures a member. It is passed as a JSON argument.
type Options struct {
	Brokers   []string
	ZooKeeper []string
	Group     string
	Topic     string // franz: or several, with commas
	Name      string
	Session   time.Duration // timeout
	Balancer  string        // franz: "range", "sticky" or "cooperative"; "consumer" is KIP-848
	Careful   bool          // franz: commit everything consumed before a partition is revoked
	Static    bool          // franz: Name is also the group.instance.id
	Rack      string        // franz: client.rack
	Busy      time.Duration // franz: pause in polling after the first records
	Zombie    bool          // franz: after SIGCONT, commit offset 0 with the stale generation

	Into        string        // copier: the topic that it writes to
	Transaction time.Duration // copier: timeout
	Freeze      string        // zombie copier: BeforeOffsets or BeforeEnd

	system System // set by Serve
}

// System is what the franz-go members use of their operating system.
type System struct {
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Suspend func() error     // sends SIGSTOP to the member
	Resumed <-chan os.Signal // receives SIGCONT
	// AwaitRunning blocks while the member is suspended, because goroutines cannot be stopped.
	AwaitRunning func()
}

// kinds are the members by the value of Env.
var kinds = map[string]func(ctx context.Context, o Options, out *lineWriter) error{
	"franz":         franz,
	"wvanbergen":    wvanbergen,
	"copier":        copier,
	"zombie copier": zombieCopier,
}

// Command returns this test binary as a member of the kind; its standard output is the member's lines.
func Command(t testing.TB, kind string, o Options) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, string(args))
	cmd.Env = append(os.Environ(), Env+"="+kind)
	return cmd
}

// Run runs the member selected by Env and returns its exit code. It returns false if Env is not
// set.
func Run() (code int, is bool) {
	kind := os.Getenv(Env)
	if kind == "" {
		return 0, false
	}
	if err := run(kind); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", kind, err)
		return 1, true
	}
	return 0, true
}

func run(kind string) error {
	var o Options
	if len(os.Args) != 2 {
		return fmt.Errorf("%d arguments, want 1", len(os.Args)-1)
	}
	if err := json.Unmarshal([]byte(os.Args[1]), &o); err != nil {
		return err
	}
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	return Serve(kind, o, System{
		Dial:    (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		Suspend: func() error { return syscall.Kill(os.Getpid(), syscall.SIGSTOP) }, Resumed: resumed, AwaitRunning: func() {},
	}, os.Stdin, os.Stdout)
}

// Serve runs a member until stdin ends.
func Serve(kind string, o Options, system System, stdin io.Reader, stdout io.Writer) error {
	o.system = system
	member, ok := kinds[kind]
	if !ok {
		return fmt.Errorf("no such kind of member")
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	out := &lineWriter{to: stdout}
	out.event("ready", "")
	in := bufio.NewReader(stdin)
	if _, err := in.ReadString('\n'); err != nil { // the signal to join
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	return member(ctx, o, out)
}

// lineWriter writes whole lines from several goroutines.
type lineWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (l *lineWriter) record(partition int32, offset int64) {
	l.write(fmt.Sprintf("{\"partition\":%d,\"offset\":%d}", partition, offset))
}

// event writes {"event":what, "message":...}.
func (l *lineWriter) event(what string, message any) {
	text, err := json.Marshal(map[string]string{"event": what, "message": strings.TrimSpace(fmt.Sprint(message))})
	if err == nil {
		l.write(string(text))
	}
}

func (l *lineWriter) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = io.WriteString(l.to, text+"\n") // a reader that is gone has killed us already
}
