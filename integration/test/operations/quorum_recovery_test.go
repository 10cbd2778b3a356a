//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package operations

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// After two of three voters are lost, `cluster recover` warns of possible loss and makes the
// survivor the only voter. When the lost nodes return with their data, they follow it, although
// they are a majority of the old voters.
func TestRecoverFromLostQuorum(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 4, Joined: true})
	harness.CreateTopic(t, c.Brokers(), "kept", fixture.Partitions, 3, nil)
	fixture.Fill(t, c.Brokers(), "kept", 0, 50)
	group := kadm.Offsets{}
	group.Add(kadm.Offset{Topic: "kept", Partition: 3, At: 17, LeaderEpoch: -1})
	testtool.Eventually(t, harness.StartLimit, func() error {
		return kadm.NewClient(harness.Client(t, c.Brokers())).CommitAllOffsets(t.Context(), "readers", group)
	})
	vote, others := c.Voters()
	left, lost, follower := vote[0], vote[1:], others[0]
	data := filepath.Join(filepath.Dir(left.Config), "data")
	harness.AwaitInSync(t, c.Brokers(), "kept")
	left.Kill()
	// Recovery is refused while a majority runs, since it would discard their newer entries.
	if out, err := exec.Command(harness.Binary(t, false), "cluster", "recover", data, "--yes").CombinedOutput(); err == nil || !strings.Contains(string(out), "a node is running at") {
		t.Errorf("while the others run: %v: %s", err, out)
	}
	for _, n := range append(lost, follower) {
		n.Kill()
	}
	output := runRecover(t, data)
	for _, n := range lost {
		if !strings.Contains(output, fmt.Sprintf("broker %d (", n.ID)) {
			t.Errorf("node %d is lost, and not named:\n%s", n.ID, output)
		}
	}
	if !strings.Contains(output, "changes after that entry are lost") || !strings.Contains(output, "nothing was changed") {
		t.Errorf("without --yes:\n%s", output)
	}
	runRecover(t, data, "--yes")
	left.Start()
	follower.Start()
	c.AwaitServing()
	two := []string{left.Kafka, follower.Kafka}
	admin := kadm.NewClient(harness.Client(t, two))
	testtool.Eventually(t, harness.StartLimit, func() error { // partitions with an unreachable ISR need an unclean election
		_, err := admin.ElectLeaders(t.Context(), kadm.ElectLiveReplica, nil)
		return err
	})
	harness.AwaitLeaders(t, left.Kafka, "kept", fixture.Partitions)
	if got := harness.ReadAll(t, two, "kept", "after"); len(got) != 50*fixture.Partitions {
		t.Errorf("%d records were acknowledged, %d are left", 50*fixture.Partitions, len(got))
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		offsets, err := admin.FetchOffsets(t.Context(), "readers")
		if err != nil {
			return err
		}
		if o, _ := offsets.Lookup("kept", 3); o.At != 17 {
			return fmt.Errorf("the group is at %d", o.At)
		}
		return nil
	})
	harness.CreateTopic(t, two, "later", 1, 2, nil)

	for _, n := range lost {
		n.Start()
	}
	c.AwaitServing()
	for _, n := range lost {
		harness.AwaitLeaders(t, n.Kafka, "later", 1)
	}
}

// A cluster that lost all nodes restarts from a metadata backup.
func TestRecoverFromBackup(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Joined: true})
	harness.CreateTopic(t, c.Brokers(), "kept", 3, 1, nil)
	file := filepath.Join(t.TempDir(), "metadata")
	if out, err := exec.Command(harness.Binary(t, false), "cluster", "backup", file, "-a", c.Node(1).Admin).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.CreateTopic(t, c.Brokers(), "later", 1, 1, nil)
	n := c.Node(1)
	n.Kill()
	if output := runRecover(t, filepath.Join(filepath.Dir(n.Config), "data"), "--from", file); !strings.Contains(output, "own metadata is newer") {
		t.Errorf("no warning that local metadata is newer than the backup:\n%s", output)
	}
	data := filepath.Join(t.TempDir(), "new")
	runRecover(t, data, "--from", file, "--yes")
	n.Configure(map[string]string{"log.dirs": data, "barnabas.replace": "true"})
	n.Start()
	c.AwaitServing()
	testtool.Eventually(t, harness.StartLimit, func() error {
		topics, err := kadm.NewClient(harness.Client(t, c.Brokers())).ListTopics(t.Context())
		if err != nil || len(topics["kept"].Partitions) != 3 {
			return fmt.Errorf("the topic is %+v, %w", topics["kept"], err)
		}
		return nil
	})
	testtool.Eventually(t, harness.StartLimit, func() error {
		out, err := fixture.RunCLI(t, "", "cluster", "certify", "-a", n.Admin)
		if err != nil || strings.Contains(out, n.Property("cluster.listener")) {
			return fmt.Errorf("the directory that was lost is still a member: %s (%w)", out, err)
		}
		return nil
	})
}

// A partition moved to a broker that joined after the backup. After the restore, that broker warns
// that it may hold the only copy, and the documented procedure recovers the records.
func TestBrokerThatJoinedAfterTheBackup(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Nodes: 2, Joined: true})
	one, two := c.Node(1), c.Node(2)
	one.Start()
	one.Init()
	testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(one) })
	brokers := []string{one.Kafka}
	harness.CreateTopic(t, brokers, "moved", fixture.Partitions, 1, nil)
	fixture.Fill(t, brokers, "moved", 0, 5)
	file := filepath.Join(t.TempDir(), "metadata")
	if out, err := fixture.RunCLI(t, "", "cluster", "backup", file, "-a", one.Admin); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	two.Start()
	c.AwaitServing()
	replica := func(logDir string) string { return filepath.Join(logDir, "partitions", "moved-0") }
	move := func() {
		t.Helper()
		admin := kadm.NewClient(harness.Client(t, brokers))
		testtool.Eventually(t, harness.StartLimit, func() error {
			answers, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"moved": {0: {2}}})
			return errors.Join(err, answers.Error())
		})
		testtool.Eventually(t, harness.StartLimit, func() error {
			if _, err := os.Stat(replica(one.Property("log.dirs"))); !errors.Is(err, os.ErrNotExist) {
				return errors.New("broker 1 still has the partition")
			}
			return nil
		})
	}
	move()
	two.Kill()
	one.Kill()
	runRecover(t, one.Property("log.dirs"), "--from", file, "--yes")
	one.Start()
	two.Start()
	fixture.AwaitLog(t, one, "no replica has the records")
	fixture.AwaitLog(t, two, "may hold the only copy")

	two.Kill()
	data := two.Property("log.dirs")
	if err := os.Rename(data, data+"-old"); err != nil {
		t.Fatal(err)
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		token, err := one.Token()
		two.Configure(map[string]string{"barnabas.token": token})
		return err
	})
	two.Start()
	c.AwaitServing()
	two.Stop()
	if err := os.Rename(replica(data+"-old"), replica(data)); err != nil {
		t.Fatal(err)
	}
	two.Start()
	c.AwaitServing()
	move()
	if got := harness.ReadAll(t, brokers, "moved", "after"); len(got) != 5*fixture.Partitions {
		t.Errorf("%d records were acknowledged, %d are left", 5*fixture.Partitions, len(got))
	}
}

// Losing all voters also loses the CA key. The recovered node recommends `cluster certify`, after
// which the quorum grows back to three.
func TestRecoverFromNonVoter(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 6, Joined: true})
	lost, left := c.Voters()
	for _, n := range append(lost, left...) {
		n.Kill()
	}
	if fixture.NodeKeys(t, left[0]).Signer != nil { // it was about to get a vote, and has the key
		slices.Reverse(left)
	}
	runRecover(t, filepath.Join(filepath.Dir(left[0].Config), "data"), "--yes")
	for _, n := range left {
		n.Start()
	}
	cluster := func(subcommand string) string {
		out, _ := exec.Command(harness.Binary(t, false), "cluster", subcommand, "-a", left[0].Admin).CombinedOutput()
		return string(out)
	}
	health := func() string {
		res, err := http.Get("http://" + left[0].Admin + "/healthz?verbose")
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		return fmt.Sprint(string(b), err)
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if token, health := cluster("token"), health(); !strings.Contains(token, "cluster certify") || !strings.Contains(health, "cluster certify") {
			return fmt.Errorf("cluster certify is not recommended: %s, %s", token, health)
		}
		return nil
	})
	for _, n := range left { // a node that misses the CA rotation would have to rejoin
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(n) })
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if out := cluster("certify"); !strings.Contains(out, "have new certificates") {
			return errors.New(out)
		}
		return nil
	})
	testtool.Eventually(t, harness.StartLimit, func() error {
		out, err := exec.Command(harness.Binary(t, false), "cluster", "status", "-b", left[0].Kafka).CombinedOutput()
		if !strings.Contains(string(out), "3 of 3 voters reachable") {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if health := health(); strings.Contains(health, "cluster certify") {
		t.Error(health)
	}
}

func runRecover(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(harness.Binary(t, false), append([]string{"cluster", "recover"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("cluster recover: %v: %s", err, out)
	}
	return string(out)
}
