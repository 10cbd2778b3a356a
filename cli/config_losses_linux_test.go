package cli

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestConfigChangeThatDeletesRecordsWarns(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	for line, want := range map[string]string{
		"config set topic t retention.ms=7":         "warning: records older than 7 milliseconds will be deleted",
		"config set topic t cleanup.policy=compact": "warning: ",
		"config set broker all log.retention.ms=7":  "warning: ",
		"config set topic t retention.ms=-1":        "",
		"config set topic t max.message.bytes=1000": "",
		"config set topic absent retention.ms=7":    "",
	} {
		mustRun(t, "", "config", "set", "topic", "t", "retention.ms=5000", "cleanup.policy=delete", "-b", b)
		r := run(t, "", strings.Fields(line+" -b "+b)...)
		if !strings.Contains(r.err, want) || strings.Contains(r.err, "warning") != (want != "") {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
	}
	mustRun(t, "", "config", "set", "topic", "t", "retention.ms=5000", "-b", b)
	keyboard, tty := openTerminal(t)
	fmt.Fprint(keyboard, "n\n")
	root := New(Streams{In: tty, Out: tty, Err: tty}, "")
	root.SetArgs(strings.Fields("config set topic t retention.ms=7 -b " + b))
	if err := root.Execute(); err != nil {
		t.Errorf("a script that runs from a terminal: %v", err)
	}
	if r := run(t, "", "topic", "create", "u", "--config", "retention.ms=7", "-b", b); !strings.Contains(r.err, "for 7 days, use 604800000") {
		t.Errorf("a new topic: %+v", r)
	}
}

func TestTopicThatIsRecreatedDuringTheQuestionIsSpared(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	do := runnerFor(t, b)
	for _, line := range []string{"topic delete t", "topic trim t --to latest"} {
		keyboard, tty := openTerminal(t)
		root := New(Streams{In: tty, Out: tty, Err: tty}, "")
		root.SetArgs(strings.Fields(line + " -b " + b))
		ended := make(chan error, 1)
		go func() { ended <- root.Execute() }()
		if _, err := bufio.NewReader(keyboard).ReadString('?'); err != nil {
			t.Fatal(err)
		}
		do("", "topic delete t")
		do("", "topic create t --partitions 1")
		fmt.Fprint(keyboard, "y\n")
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "was recreated") {
			t.Errorf("%s: %v", line, err)
		}
		do("", "topic describe t")
	}
}
