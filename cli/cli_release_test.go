//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Runs the zk subcommands and the ZooKeeper-based consumer against Apache ZooKeeper and Kafka.
func TestZooKeeperSubcommands(t *testing.T) {
	zk := reference.ZooKeeper(t)
	kafka := reference.Kafka(t, testtool.Kafka111, zk.Addr+"/k")
	if got := mustRun(t, "", "zk", "ls", "-z", zk.Addr+"/k", "/brokers"); got != "ids\nseqid\ntopics\n" {
		t.Error(got)
	}
	if got := mustRun(t, "", "zk", "ls", "-R", "-z", zk.Addr, "/k/brokers"); !strings.Contains(got, "/k/brokers/ids/0\n") {
		t.Error(got)
	}
	if got := mustRun(t, "", "zk", "get", "-z", zk.Addr+"/k", "/brokers/ids/0"); !strings.Contains(got, `"port":`) {
		t.Error(got)
	}
	if got := mustRun(t, "", "zk", "stat", "-z", zk.Addr, "/k/brokers/ids/0"); !strings.Contains(got, "numChildren     0") {
		t.Error(got)
	}
	if r := run(t, "", "zk", "get", "-z", zk.Addr, "/none"); r.failure == nil || !strings.Contains(r.failure.Error(), "/none: zk: node does not exist") {
		t.Errorf("%+v", r)
	}
	mustRun(t, "a\nb\nc\n", "produce", "-b", kafka.Addr, "-t", "t")
	for _, want := range []string{"a\nb\n", "c\n"} { // the second member resumes after the first
		n := fmt.Sprint(strings.Count(want, "\n"))
		if got := mustRun(t, "", "consume", "-z", zk.Addr+"/k", "-g", "g", "-t", "t", "--from-beginning", "-n", n); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
