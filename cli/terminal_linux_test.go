package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/cli/prompt"
)

// openTerminal returns both ends of a pseudo-terminal.
func openTerminal(t *testing.T) (keyboard, tty *os.File) {
	open := func(name string) *os.File {
		f, err := os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	keyboard = open("/dev/ptmx")
	n, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	if err := errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	return keyboard, open(fmt.Sprint("/dev/pts/", n))
}

func TestConfirmationOnATerminal(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t", "u"))
	for _, c := range []struct {
		line, reply string
		want        error
	}{
		{"topic delete t", "\n", prompt.ErrDeclined}, {"topic delete t", "\x04", prompt.ErrDeclined}, {"topic trim t --to latest", "n\n", prompt.ErrDeclined},
		{"group reset-offsets g -t t --to 9", "no\n", prompt.ErrDeclined}, {"group delete g", "n\n", prompt.ErrDeclined}, {"mirror failover m", "n\n", prompt.ErrDeclined},
		{"cluster restore --take-over", "n\n", prompt.ErrDeclined},
		{"topic delete t --dry-run", "n\n", nil}, {"topic delete t", "Y\n", nil}, {"topic delete u --yes", "n\n", nil},
	} {
		keyboard, tty := openTerminal(t)
		fmt.Fprint(keyboard, c.reply)
		root := New(Streams{In: tty, Out: tty, Err: tty}, "")
		root.SetArgs(strings.Fields(c.line + " -b " + b))
		if err := root.Execute(); !errors.Is(err, c.want) {
			t.Errorf("%s, %q: %v", c.line, c.reply, err)
		}
	}
}

func TestPasswordIsNotEchoed(t *testing.T) {
	keyboard, tty := openTerminal(t)
	fd := int(tty.Fd())
	echoes := func() bool {
		state, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		return state.Lflag&unix.ECHO != 0
	}
	got := make(chan string, 1)
	go func() {
		password, _ := prompt.ReadPassword(t.Context(), tty, io.Discard)
		got <- password
	}()
	for deadline := time.Now().Add(time.Minute); echoes(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the echo stays on")
		}
	}
	fmt.Fprintln(keyboard, "secret")
	if password := <-got; password != "secret" || !echoes() {
		t.Errorf("password %q, echo restored: %v", password, echoes())
	}
}

func TestIdleMemberLeavesWhenItsPipeCloses(t *testing.T) {
	b := fakeCluster(t)
	do := runnerFor(t, b)
	do("a\n", "produce -t t")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	go func() {
		_, _ = r.Read(make([]byte, 2))
		r.Close()
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	root := New(Streams{Out: w, Err: io.Discard}, "")
	root.SetArgs(strings.Fields("consume -t t -g g --from-beginning -b " + b))
	if err := root.ExecuteContext(ctx); !errors.Is(err, unix.EPIPE) {
		t.Error(err)
	}
	if got := do("", "group describe g"); !strings.Contains(got, "0 members, lag 0") {
		t.Error(got)
	}
}

// Messages are escaped everywhere. Records are escaped on a terminal, and unchanged in a pipe.
func TestOnlyPipesReceiveControlCharacters(t *testing.T) {
	const sequence, shown = "\x1b[2J", `\x1b[2J`
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	run := func(out io.Writer, args ...string) {
		root := New(Streams{In: strings.NewReader(sequence + "\n"), Out: out, Err: out}, "")
		root.SetArgs(append(args, "-b", b))
		if err := root.Execute(); err != nil {
			fmt.Fprintln(root.ErrOrStderr(), err)
		}
	}
	consume := []string{"consume", "-t", "t", "--from-beginning", "--count", "1"}
	var messages, piped strings.Builder
	run(io.Discard, "produce", "-t", "t")
	run(&messages, "group", "delete", sequence)
	run(&messages, "txn", "abort", sequence)
	if text := messages.String(); strings.Contains(text, sequence) || !strings.Contains(text, shown) {
		t.Errorf("messages: %q", text)
	}
	run(&piped, consume...)
	if piped.String() != sequence+"\n" {
		t.Errorf("in a pipe: %q", piped.String())
	}
	keyboard, tty := openTerminal(t)
	run(tty, consume...)
	if line, err := bufio.NewReader(keyboard).ReadString('\n'); line != shown+"\r\n" {
		t.Errorf("on a terminal: %q, %v", line, err)
	}
}
