package mirror

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// copier is a running mirror.
type copier struct {
	pids          []int // its processes besides the brokers
	pause, resume func()
}

type startCopier func(b *testing.B, source, target *harness.Cluster) copier

func startBuiltIn(b *testing.B, source, target *harness.Cluster) copier {
	run := func(args ...string) {
		if out, err := exec.Command(harness.Binary(b, false), append(args, "-b", target.Bootstrap())...).CombinedOutput(); err != nil {
			b.Fatalf("barnabas %v: %v\n%s", args, err, out)
		}
	}
	run("mirror", "create", "bench", "--from", source.Bootstrap(), "--topics", topic)
	return copier{pause: func() { run("mirror", "pause", "bench") }, resume: func() { run("mirror", "resume", "bench") }}
}

// startMirrorMaker runs MirrorMaker 2 with at-least-once delivery, and with batches and socket buffers tuned for throughput.
func startMirrorMaker(b *testing.B, source, target *harness.Cluster) copier {
	config := filepath.Join(b.TempDir(), "mm2.properties")
	must(b, os.WriteFile(config, []byte(strings.Join([]string{
		"clusters=from,to", "from.bootstrap.servers=" + source.Bootstrap(), "to.bootstrap.servers=" + target.Bootstrap(),
		"from->to.enabled=true", "from->to.topics=" + topic, "tasks.max=2", "replication.factor=3",
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"emit.heartbeats.enabled=false", "sync.topic.acls.enabled=false", "sync.group.offsets.enabled=true",
		"to.producer.batch.size=262144", "to.producer.send.buffer.bytes=-1", "from.consumer.receive.buffer.bytes=-1",
		"offset.lag.max=10000",                                         // fewer offset syncs
		"to.session.timeout.ms=120000", "to.request.timeout.ms=180000", // a pause must not cause a rebalance
	}, "\n")), 0o600))
	cmd := testtool.JavaCommand(b.Context(), b, "kafka-connect-4.3.1", "org.apache.kafka.connect.mirror.MirrorMaker", config)
	// Replace the small JVM of the tests with that of connect-mirror-maker.sh.
	cmd.Args = slices.Replace(cmd.Args, 1, slices.Index(cmd.Args, "-cp"),
		"-Xms256M", "-Xmx2G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")
	p := testtool.Start(b, "mirrormaker", cmd)
	return copier{pids: []int{p.Pid()}, pause: func() { must(b, p.Signal(syscall.SIGSTOP)) }, resume: func() { must(b, p.Signal(syscall.SIGCONT)) }}
}
