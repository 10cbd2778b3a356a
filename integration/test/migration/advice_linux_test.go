//go:build release

package migration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// TestGuidesLeaveARollbackPossible applies the steps of "What to tighten" and the procedures of the operations and
// security guides to migrated clusters of Kafka 1.1.1. Either the rollback then ends with groups that read every
// record, or the dry run names the cause, and following its remedy leads there.
func TestGuidesLeaveARollbackPossible(t *testing.T) {
	for name, c := range map[string]struct {
		layout reference.Layout
		follow func(*operator)
	}{
		"tightened and secured":          {reference.Layout{Brokers: 3}, tightenAndSecure},
		"one broker with only SASL":      {reference.Layout{Brokers: 1}, tightenAndRequireSASL},
		"added nodes and replaced disks": {reference.Layout{Brokers: 3, LogDirs: 3}, addNodesAndReplaceDisks},
		"replaced broker":                {reference.Layout{Brokers: 3, ZooKeepers: 3}, replaceBroker},
		"removed broker":                 {reference.Layout{Brokers: 3, ZooKeepers: 3}, removeBroker},
		"new address and lost host":      {reference.Layout{Brokers: 3}, changeAddressAndLoseHost},
	} {
		t.Run(name, func(t *testing.T) {
			c.layout.Release = "1.1.1"
			c.follow(switchedCluster(t, c.layout))
		})
	}
}

// tighten takes the commands and the settings from the guide, so that new advice is tested too. It returns the settings.
func (o *operator) tighten(skipped ...string) (settings []string) {
	text, err := os.ReadFile(filepath.Join(testtool.Root(o.t), "docs/guide/after-the-switch.md"))
	o.must(err)
	_, section, _ := strings.Cut(string(text), "\n## What to tighten\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands := 0
	for line := range strings.Lines(section) {
		code, isCode := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "       ")
		isSkipped := slices.ContainsFunc(skipped, func(part string) bool { return strings.Contains(code, part) })
		switch {
		case !isCode || isSkipped || strings.HasPrefix(code, "#"):
		case strings.HasPrefix(code, "barnabas "):
			o.cli(strings.TrimPrefix(code, "barnabas "))
			commands++
		default:
			settings = append(settings, code)
		}
	}
	if commands == 0 || len(settings) == 0 {
		o.t.Fatalf("the guide has %d commands and the settings %v", commands, settings)
	}
	// The last step links to these.
	o.cli("config set broker all log.segment.delete.delay.ms=86400000")
	return append(settings, "barnabas.console.changes=false", "object.storage.url=file://"+o.t.TempDir())
}

func tightenAndSecure(o *operator) {
	tightened := o.tighten()
	for _, h := range o.Brokers {
		o.configure(h, append(tightened, fmt.Sprint("broker.rack=rack", h.ID), "replica.selector.class=RackAwareReplicaSelector")...)
		o.restart(h)
	}
	o.cli("backup create")
	o.cli("topic elect --all --yes")
	o.cli("cluster certify")
	o.cli("user set admin")
	o.cli("quota set --user admin producer_byte_rate=1048576")
	o.cli("quota set --ip 192.0.2.1 connection_creation_rate=10")
	o.produce()

	newSecurity(o.t, o.Dir, o.Release) // for its key store
	before, secured := map[int][]byte{}, []string(nil)
	for _, h := range o.Brokers {
		listeners := "PLAINTEXT://" + h.Addr(h.Ports.Kafka) + ",SASL_SSL://" + h.Addr(h.Ports.Secure)
		secured = []string{"listeners=" + listeners, "advertised.listeners=" + listeners, "sasl.enabled.mechanisms=SCRAM-SHA-512",
			"ssl.keystore.type=PKCS12", "ssl.keystore.location=" + filepath.Join(o.Dir, "keystore.p12"), "ssl.keystore.password=" + storePassword,
			"connections.max.reauth.ms=3600000", "delegation.token.secret.key=" + storePassword, "zookeeper.set.acl=true",
			`zookeeper.sasl.jaas.config=org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="` + userPassword + `";`,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:ANONYMOUS",
			"zookeeper.digestauthenticationprovider.superdigest=" + zk.DigestACL(zk.PermAll, "super", userPassword)[0].ID}
		before[h.ID] = o.configure(h, secured...)
		o.restart(h)
	}
	o.cli("acl allow User:alice read,write topic orders")
	o.cli("acl allow User:alice read group readers")
	o.setRootACL(zk.PermRead)
	o.produce()

	const lockout = "`setAcl PATH world:anyone:cdrwa`"
	for _, h := range o.Brokers {
		report := o.expectDryRun(h, passes, append(keysOf(slices.Concat(tightened, secured)), lockout)...)
		if strings.Contains(report, storePassword) || strings.Contains(report, userPassword) {
			o.t.Errorf("the dry run reveals a password:\n%s", report)
		}
		// The tightened settings stay, because the guide says that Kafka can follow them.
		o.must(os.WriteFile(h.Config, before[h.ID], 0o644))
	}
	o.setRootACL(zk.PermAll)
	o.expectDryRun(o.Brokers[0], passes, "!zookeeper.set.acl", "!"+lockout, "!min.insync.replicas", "acks=1", "retention frees none")
	o.rollBackAndRead(o.Hosts)
	o.expectOffsetReplicas(3)
}

func (o *operator) setRootACL(permissions int32) {
	conn := o.zookeeper()
	defer conn.Close()
	o.must(conn.AddAuth("digest", []byte("super:"+userPassword)))
	_, err := conn.SetACL("/", zk.WorldACL(permissions), -1)
	o.must(err)
}

func keysOf(settings []string) (keys []string) {
	for _, line := range settings {
		key, _, _ := strings.Cut(line, "=")
		keys = append(keys, key+" (")
	}
	return keys
}

func tightenAndRequireSASL(o *operator) {
	h := o.Brokers[0]
	o.tighten("--replication-factor 3") // which needs three brokers
	o.produce()
	o.expectDryRun(h, passes, "replicas of these topics: __consumer_offsets", "these topics return: orders")
	o.cli("config set broker all min.insync.replicas=1")

	// Kafka 1.1 accepts these, so the operator keeps them.
	settings := []string{"listeners=SASL_PLAINTEXT://" + h.Addr(h.Ports.Kafka), "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required " +
			fmt.Sprintf(`username="alice" password=%q user_alice=%[1]q;`, userPassword)}
	o.configure(h, settings...)
	o.restart(h)
	o.options = []kgo.Opt{kgo.SASL(plain.Auth{User: "alice", Pass: userPassword}.AsMechanism())}
	o.produce()
	o.expectDryRun(h, passes, append(keysOf(settings), "!min.insync.replicas")...)
	o.expectText(o.rollBackAndRead(o.Hosts), "Kafka runs: this command cannot check a secured port")
}

func addNodesAndReplaceDisks(o *operator) {
	first, withNewDisk, withFailedDisk := o.Brokers[0], o.Brokers[1], o.Brokers[2]
	o.cli("topic reassign orders --replication-factor 3 --yes")
	added := o.addNode(3)
	o.addNode(4, "process.roles=controller")
	o.cli("cluster voters 5")
	o.cli("config set broker all leader.replication.throttled.rate=10000000") // the operator forgets to remove these
	o.cli("config set topic orders leader.replication.throttled.replicas=*")
	o.cli("cluster balance --yes")
	o.cli("topic reassign orders:0 --brokers 3 --yes")
	o.produce()
	o.expectDryRun(first, blocks, "`barnabas cluster remove 3 --yes`")
	o.expectDryRun(added, blocks, "cannot take part")
	o.cli("cluster remove 3 --yes")
	o.stop(added, syscall.SIGTERM)
	o.cli("cluster remove 3 --yes")
	o.cli("topic reassign orders --replication-factor 3 --yes")

	o.stop(withFailedDisk, syscall.SIGTERM)
	o.must(os.RemoveAll(withFailedDisk.LogDirs[1]))
	o.expectDryRun(withFailedDisk, blocks, "remove the directory from log.dirs")
	o.configure(withFailedDisk, "log.dirs="+withFailedDisk.LogDirs[0]+","+withFailedDisk.LogDirs[2])
	o.expectDryRun(withFailedDisk, passes, "fetched from the other replicas")
	o.startNode(withFailedDisk)

	disk := withNewDisk.LogDirs[1]
	o.stop(withNewDisk, syscall.SIGTERM)
	o.empty(disk)
	o.startNode(withNewDisk)
	o.produce()
	from, to := filepath.Join(disk, "partitions"), filepath.Join(withNewDisk.LogDirs[0], ownDirectory+"0", "data", "partitions")
	o.expectDryRun(withNewDisk, blocks, "move the directories in "+from+" to "+to)
	o.stop(withNewDisk, syscall.SIGTERM)
	replicas, err := filepath.Glob(filepath.Join(from, "orders-*"))
	if err != nil || len(replicas) == 0 {
		o.t.Fatalf("no replica was rebuilt in %s (%v)", from, err)
	}
	for _, replica := range replicas {
		o.must(os.Rename(replica, filepath.Join(to, filepath.Base(replica))))
	}
	o.configure(withNewDisk, "log.dirs="+withNewDisk.LogDirs[0]+","+withNewDisk.LogDirs[2])
	o.startNode(withNewDisk)
	o.produce()
	o.rollBackAndRead(o.Hosts)
}

func replaceBroker(o *operator) {
	replaced, others := o.Brokers[2], o.Brokers[:2]
	o.tighten()
	o.stop(replaced, syscall.SIGKILL)
	o.empty(replaced.LogDirs[0])
	o.awaitFenced(replaced)
	flags := append(o.joinFlags(), "--node.id", "2", "--replace")
	for key, port := range map[string]int{"cluster": replaced.Ports.Cluster, "admin": replaced.Ports.Admin, "zookeeper": replaced.Ports.ZooKeeper} {
		flags = append(flags, "--override", fmt.Sprint(key, ".port=", port))
	}
	o.startNode(replaced, flags...)
	o.cli("topic reassign orders:0 --brokers 2 --yes")
	o.produce()
	o.expectDryRun(others[0], passes, "broker 2 has been replaced", "--without 2")
	o.expectDryRun(replaced, blocks, "move away the partitions that have no other replica", "--without 2")
	o.without = []string{"--without", "2"}
	o.expectDryRun(others[0], blocks, "node 2 is running", "orders-0", "`barnabas topic reassign TOPIC:PARTITION --brokers 0,1 --yes`")
	o.cli("topic reassign orders:0 --brokers 0,1 --yes")
	o.stop(replaced, syscall.SIGTERM)
	report := o.rollBackAndRead(others)

	o.expectOffsetReplicas(2)
	o.empty(replaced.LogDirs[0])
	o.StartKafka(replaced)
	_, command, _ := strings.Cut(report, "`kafka-reassign-partitions.sh ")
	command, _, _ = strings.Cut(command, "`")
	o.tool("kafka.admin.ReassignPartitionsCommand", strings.Fields(command)...)
	o.expectOffsetReplicas(3)
	o.produce()
	o.readAs("readers", o.unread)
}

func removeBroker(o *operator) {
	o.cli("cluster remove 2 --yes")
	o.stop(o.Brokers[2], syscall.SIGTERM)
	o.cli("cluster remove 2 --yes")
	o.produce()
	o.expectDryRun(o.Brokers[0], passes, "broker 2 has been removed")
	o.rollBackAndRead(o.Brokers[:2])
}

func changeAddressAndLoseHost(o *operator) {
	lost, others := o.Brokers[2], o.Brokers[:2]
	o.cli("topic reassign orders --replication-factor 3 --yes")
	o.cli("topic create unreplicated --partitions 1 --replication-factor 1")
	o.cli("topic reassign unreplicated --brokers 2 --yes")
	moved := o.Brokers[1]
	o.stop(moved, syscall.SIGTERM)
	moved.IP = "127.0.0.19"
	o.configure(moved, "listeners=PLAINTEXT://"+moved.Addr(moved.Ports.Kafka), "advertised.listeners=PLAINTEXT://"+moved.Addr(moved.Ports.Kafka))
	o.startNode(moved)
	o.expectDryRun(moved, passes, "advertised.listeners (added)")

	o.stop(lost, syscall.SIGKILL)
	o.awaitFenced(lost)
	o.without = []string{"--without", "2"}
	o.expectDryRun(others[0], blocks, "unreplicated-0", "`barnabas topic reassign TOPIC:PARTITION --brokers 0,1 --yes`",
		"`barnabas topic elect TOPIC:PARTITION --unclean`")
	reassign := o.Start(o.Dir, "reassign", o.cliCommand("topic reassign unreplicated:0 --brokers 0,1 --yes"))
	o.awaitOutput(reassign, "waiting for offline brokers")
	o.cli("topic elect unreplicated:0 --unclean --yes")
	o.must(reassign.WaitFor(timeout))
	o.produce()
	o.rollBackAndRead(others)

	client := o.client()
	defer client.Close()
	o.must(client.ProduceSync(o.context(), &kgo.Record{Topic: "unreplicated"}).FirstErr())
}

// expectOffsetReplicas waits until every partition of __consumer_offsets has so many replicas, all in sync.
func (o *operator) expectOffsetReplicas(want int) {
	o.t.Helper()
	admin := kadm.NewClient(o.client())
	defer admin.Close()
	o.eventually(func() error {
		topics, err := admin.ListTopicsWithInternal(o.context(), "__consumer_offsets")
		partitions := topics["__consumer_offsets"].Partitions.Sorted()
		isWrong := func(p kadm.PartitionDetail) bool { return len(p.Replicas) != want || len(p.ISR) != want }
		if len(partitions) == 0 || slices.ContainsFunc(partitions, isWrong) {
			return fmt.Errorf("the offsets have %+v, want %d replicas (%v)", partitions, want, err)
		}
		return nil
	})
}
