//go:build release

package migration

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// TestRollbackNeedsNoRunningNode crashes all nodes of a cluster that has an added broker with the only replica of a
// partition, a move in progress, a replaced disk, a failed disk and a corrupt segment. It follows each remedy as the
// dry run prints it, and Kafka must then have every record.
func TestRollbackNeedsNoRunningNode(t *testing.T) {
	o := switchedCluster(t, reference.Layout{Release: "1.1.1", Brokers: 3, LogDirs: 2})
	withCorruption, withFailedDisk, withNewDisk := o.Brokers[0], o.Brokers[1], o.Brokers[2]
	o.cli("topic reassign orders --replication-factor 3 --yes")
	o.stop(withNewDisk, syscall.SIGTERM)
	o.empty(withNewDisk.LogDirs[1])
	o.startNode(withNewDisk)
	added := o.addNode(3)
	o.cli("topic reassign orders:0 --brokers 3 --yes")
	o.cli("topic reassign orders:2 --brokers 2 --yes")
	o.produce()
	o.stop(added, syscall.SIGKILL)
	o.beginMove(2, 0, 3) // which waits for broker 3
	o.signal(syscall.SIGKILL, "server --config "+o.Dir)
	for _, h := range o.Brokers {
		o.stop(h, syscall.SIGKILL)
	}

	o.without = printed(t, o.expectDryRun(withCorruption, blocks, "broker 3 joined"), `--without \d+`)
	o.without = append(o.without, printed(t, o.expectDryRun(withCorruption, blocks, "orders-0", "barnabas data export"), "--accept-loss [^`]+")...)
	archive := o.offline(nil, "data", "export", filepath.Join(added.Dir, "logs", "partitions", "orders-0"))
	imported := strings.Fields(string(o.offline(archive, "data", "import", withFailedDisk.LogDirs[0])))
	o.offline(nil, "data", "put-back", filepath.Join(imported[len(imported)-1], "partitions", "orders-0"))

	o.must(os.RemoveAll(withFailedDisk.LogDirs[1]))
	o.expectDryRun(withFailedDisk, blocks, "remove the directory from log.dirs")
	o.configure(withFailedDisk, "log.dirs="+withFailedDisk.LogDirs[0])

	words := printed(t, o.expectDryRun(withNewDisk, blocks), `move the directories in \S+ to [^,]+`)
	from, to := words[4], words[6]
	replicas, err := filepath.Glob(filepath.Join(from, "orders-*"))
	if err != nil || len(replicas) == 0 {
		t.Fatalf("no replica was rebuilt in %s (%v)", from, err)
	}
	for _, replica := range replicas {
		o.must(os.Rename(replica, filepath.Join(to, filepath.Base(replica))))
	}
	o.configure(withNewDisk, "log.dirs="+withNewDisk.LogDirs[0])

	o.corruptFirstBatch(withCorruption, "orders-3")
	o.offline(nil, printed(t, o.expectDryRun(withCorruption, blocks), "barnabas data set-aside [^`]+")[1:]...)

	o.expectText(o.rollBackAndRead(o.Brokers), "orders-0 returns on broker 0, because none of its replicas takes part",
		"orders-0 returns with the offsets 0 to 29 of broker 1's log", "orders-2 returns on broker 2, because its move to 0,3 is cancelled")
}

func (o *operator) beginMove(partition int32, target ...int32) {
	admin := kadm.NewClient(o.client())
	defer admin.Close()
	o.eventually(func() error {
		responses, err := admin.AlterPartitionAssignments(o.context(), kadm.AlterPartitionAssignmentsReq{"orders": {partition: target}})
		return errors.Join(err, responses.Error())
	})
}

// printed returns the words of the first match in a report.
func printed(t *testing.T, report, pattern string) []string {
	t.Helper()
	words := strings.Fields(regexp.MustCompile(pattern).FindString(report))
	if len(words) == 0 {
		t.Fatalf("%s is missing from:\n%s", pattern, report)
	}
	return words
}

// offline runs a command that needs no cluster, and returns its output.
func (o *operator) offline(input []byte, args ...string) []byte {
	o.t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(o.binary, args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		o.t.Fatalf("%v: %v\n%s", args, err, &stderr)
	}
	return out
}

// corruptFirstBatch replaces the node's first segment of a partition, which may be a link to Kafka's.
func (o *operator) corruptFirstBatch(h *reference.Host, partition string) {
	const firstRecord = 61
	for _, dir := range h.LogDirs {
		segments, err := filepath.Glob(filepath.Join(dir, ownDirectory+"*", "data", "partitions", partition, "*.log"))
		o.must(err)
		if len(segments) == 0 {
			continue
		}
		data, err := os.ReadFile(segments[0])
		o.must(err)
		data[firstRecord] ^= 1
		o.must(os.Remove(segments[0]))
		o.must(os.WriteFile(segments[0], data, 0o644))
	}
}
