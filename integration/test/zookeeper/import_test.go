//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package zookeeper

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// znodes is a ZooKeeper client authenticated as the digest user "owner".
type znodes struct {
	*zk.Conn
	t testing.TB
}

func openZnodes(t testing.TB, servers string) znodes {
	t.Helper()
	return dialZnodes(t, servers, net.DialTimeout)
}

func dialZnodes(t testing.TB, servers string, dial zk.Dialer) znodes {
	t.Helper()
	conn, _, err := zk.Connect(strings.Split(servers, ","), 20*time.Second, zk.WithLogger(fixture.QuietLogger{}), zk.WithDialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	testtool.Eventually(t, harness.StartLimit, func() error { return conn.AddAuth("digest", []byte("owner:secret")) }) // the server may still be starting
	return znodes{conn, t}
}

// make creates a znode and returns its actual path.
func (z znodes) make(path string, data []byte, flags int32, list ...zk.ACL) string {
	z.t.Helper()
	if list == nil {
		list = zk.WorldACL(zk.PermAll)
	}
	made, err := z.Create(path, data, flags, list)
	if err != nil {
		z.t.Fatalf("%s: %v", path, err)
	}
	return made
}

// tree describes all nodes below a path, but for ephemeral ones. Of the path itself only the
// children count.
func (z znodes) tree(from string) map[string]string {
	z.t.Helper()
	all := map[string]string{}
	var walk func(string)
	walk = func(p string) {
		names, _, err := z.Children(p)
		if err != nil {
			z.t.Fatalf("%s: %v", p, err)
		}
		for _, name := range names {
			full := path.Join(p, name)
			data, stat, err := z.Get(full)
			if err != nil {
				z.t.Fatalf("%s: %v", full, err)
			}
			if stat.EphemeralOwner != 0 {
				continue
			}
			list, _, err := z.GetACL(full)
			if err != nil {
				z.t.Fatalf("%s: %v", full, err)
			}
			all[strings.TrimPrefix(full, from)] = fmt.Sprintf("%d bytes, null %v, %.40q, %v", len(data), data == nil, data, list)
			walk(full)
		}
	}
	walk(from)
	return all
}

// sameTrees compares what is below a path of each side.
func sameTrees(t testing.TB, want, got map[string]string) {
	t.Helper()
	for path, is := range want {
		if got[path] != is {
			t.Errorf("%s is %q, want %q", path, got[path], is)
		}
	}
	for path := range got {
		if _, ok := want[path]; !ok {
			t.Errorf("%s is there, and was not at the source", path)
		}
	}
}

// runImport runs `barnabas zk import`, checks its exit code and returns its output.
func runImport(t testing.TB, code int, args ...string) string {
	t.Helper()
	cmd := exec.Command(harness.Binary(t, false), append([]string{"zk", "import"}, args...)...)
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		t.Fatalf("barnabas zk import %v ended with %d, want %d:\n%s", args, cmd.ProcessState.ExitCode(), code, out)
	}
	return string(out)
}

func ownersFile(t testing.TB) string {
	file := filepath.Join(t.TempDir(), "auth")
	if err := os.WriteFile(file, []byte("digest owner:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// An import copies data, ACLs and sequence counters, and lists what it skips. A second run changes
// nothing, and importing the stopped server's files gives the same tree.
func TestImportOfATree(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeper(t, "extendedTypesEnabled=true", "snapCount=20")
	c := harness.Start(t, harness.Options{})
	from, to := openZnodes(t, old.Addr), openZnodes(t, c.ZooKeeper())
	closed := zk.DigestACL(zk.PermAll, "owner", "secret")
	from.make("/app", []byte("x"), 0)
	from.make("/app/null", nil, 0)
	from.make("/app/empty", []byte{}, 0)
	from.make("/app/large", bytes.Repeat([]byte("large "), 170_000), 0)
	from.make("/app/closed", []byte("secret"), 0, closed...)
	from.make("/app/closed/below", nil, 0, append(zk.WorldACL(zk.PermRead), closed...)...)
	from.make("/app/shown", nil, 0, append(zk.WorldACL(zk.PermRead), closed...)...)
	from.make("/app/queue", nil, 0)
	for i := range 30 {
		made := from.make("/app/queue/job-", fmt.Append(nil, i), zk.FlagSequence)
		if i%3 > 0 {
			if err := from.Delete(made, -1); err != nil {
				t.Fatal(err)
			}
		}
	}
	from.make("/app/election", nil, 0)
	from.make("/app/election/n-", nil, zk.FlagSequence|zk.FlagEphemeral)
	if _, err := from.CreateContainer("/app/locks", nil, zk.FlagContainer, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	from.make("/app/locks/one", nil, 0)
	if _, err := from.CreateTTL("/app/timed", []byte("t"), zk.FlagTTL, zk.WorldACL(zk.PermAll), 24*time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, p := range []string{"/other", "/other/brokers", "/other/brokers/topics", "/other/brokers/topics/t", "/brokers", "/brokers/mine"} {
		from.make(p, []byte("{}"), 0)
	}
	everything := from.tree("/app")

	auth := ownersFile(t)
	fixture.WantContains(t, runImport(t, 1, "--from", old.Addr, "-z", c.ZooKeeper(), "--dry-run"), "would create /app/queue\n", "would raise the counter to 30 of /app/queue", "/app/closed")
	if there, _, err := to.Exists("/app"); there || err != nil {
		t.Fatal("a dry run has written", err)
	}
	fixture.WantContains(t, runImport(t, 1, "--from", old.Addr, "-z", c.ZooKeeper()), "denies read access", "/app/closed\n", "masks the digests", "/app/shown\n")
	said := runImport(t, 0, "--from", old.Addr, "-z", c.ZooKeeper(), "--auth", auth)
	fixture.WantContains(t, said, "/app/election/n-0000000000", "/brokers", "/zookeeper")
	sameTrees(t, everything, to.tree("/app"))
	sameTrees(t, from.tree("/other"), to.tree("/other"))
	if there, _, _ := to.Exists("/brokers/mine"); there {
		t.Error("Kafka's own paths have been written")
	}
	fixture.WantContains(t, runImport(t, 0, "--from", old.Addr, "-z", c.ZooKeeper(), "--auth", auth), " 0 created, 0 changed, 0 deleted, 0 counters raised")
	fixture.WantContains(t, runImport(t, 1, "--from", old.Addr+"/none", "-z", c.ZooKeeper()), "/none cannot be read at the source: NONODE")

	old.Kill()
	runImport(t, 0, "--from-files", filepath.Join(old.Dir, "data"), "-z", c.ZooKeeper()+"/files/again", "--path", "/app", "--auth", auth)
	sameTrees(t, everything, to.tree("/files/again/app"))
	old.StartZooKeeper(t)
	from = openZnodes(t, old.Addr)
	for _, dir := range []string{"/app/queue", "/app/locks", "/app/election", "/app/empty"} {
		want := from.make(dir+"/n-", nil, zk.FlagSequence)
		if got := to.make(dir+"/n-", nil, zk.FlagSequence); got != want {
			t.Errorf("the next node is %s, at the source %s", got, want)
		}
		if got := to.make("/files/again"+dir+"/n-", nil, zk.FlagSequence); got != "/files/again"+want {
			t.Errorf("from files the next node is %s, at the source %s", got, want)
		}
	}
}

// `zk import --follow` survives its own restart, a source restart and a leader failure in the
// target. Once writes stop, the trees converge, including deletions and sequence counters.
func TestImportFollowsWriters(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeper(t, "snapCount=1000")
	c := harness.Start(t, harness.Options{Nodes: 3})
	from := dialZnodes(t, old.Addr, reference.DialZooKeeper)
	const queues = 8
	for q := range queues {
		from.make(fmt.Sprintf("/q%d", q), nil, 0)
	}
	var stop atomic.Bool
	var writers sync.WaitGroup
	for q := range queues {
		conn := dialZnodes(t, old.Addr, reference.DialZooKeeper)
		writers.Go(func() { // puts jobs into a queue, changes some and takes some out
			var jobs []string
			for made := 0; made < 100 || !stop.Load(); {
				job, err := conn.Create(fmt.Sprintf("/q%d/job-", q), fmt.Append(nil, made), zk.FlagSequence, zk.WorldACL(zk.PermAll))
				if err != nil {
					continue // the server is away
				}
				made++
				jobs = append(jobs, job)
				if len(jobs) > 50 {
					_ = conn.Delete(jobs[0], -1)
					_, _ = conn.Set(jobs[25], []byte("changed"), -1)
					jobs = jobs[1:]
				}
			}
		})
	}
	queued := func(z znodes) map[string]string {
		all := z.tree("/")
		maps.DeleteFunc(all, func(path, _ string) bool { return !strings.HasPrefix(path, "q") && !strings.HasPrefix(path, "mark-") })
		return all
	}
	begin := func(more ...string) *testtool.Process {
		return testtool.Start(t, "import", exec.Command(harness.Binary(t, false), append([]string{"zk", "import", "--follow", "--from", old.Addr, "-z", c.ZooKeeper()}, more...)...))
	}
	to := openZnodes(t, c.ZooKeeper())
	moves := func() { // waits until a new write reaches the target
		t.Helper()
		mark := ""
		testtool.Eventually(t, harness.StartLimit, func() (err error) {
			mark, err = from.Create("/mark-", nil, zk.FlagSequence, zk.WorldACL(zk.PermAll))
			return err
		})
		testtool.Eventually(t, harness.StartLimit, func() error {
			if there, _, err := to.Exists(mark); err != nil || !there {
				return fmt.Errorf("%s is not there: %v", mark, err)
			}
			return nil
		})
	}
	first := begin()
	moves()
	first.Kill()
	p := begin("--delete")
	moves()
	old.Kill()
	old.StartZooKeeper(t)
	moves()
	leader := c.Node(harness.Controller(t, c.Brokers()))
	leader.Kill()
	moves()
	leader.Start()
	stop.Store(true)
	writers.Wait()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if !strings.Contains(p.Tail(1000), "equal at ") {
			return errors.New("it does not say that both are equal")
		}
		return nil
	})
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := p.WaitFor(harness.StartLimit); err != nil {
		t.Fatalf("%v\n%s", err, p.Tail(50))
	}
	want := queued(from)
	if len(want) < queues*50 {
		t.Errorf("only %d nodes are compared", len(want))
	}
	sameTrees(t, want, queued(to))
	for q := range queues {
		path := fmt.Sprintf("/q%d/n-", q)
		if a, b := from.make(path, nil, zk.FlagSequence), to.make(path, nil, zk.FlagSequence); a != b {
			t.Errorf("the next node is %s, at the source %s", b, a)
		}
	}
}

// ZooKeeper before 3.6 has no recursive watches, so --follow polls it. Its data files can be
// imported too.
func TestImportFromZooKeeper34(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeperOf(t, testtool.Kafka082)
	c := harness.Start(t, harness.Options{})
	from, to := openZnodes(t, old.Addr), openZnodes(t, c.ZooKeeper())
	from.make("/a", []byte("1"), 0)
	from.make("/a/gone", nil, 0)
	p := testtool.Start(t, "import", exec.Command(harness.Binary(t, false), "zk", "import", "--follow", "--from", old.Addr, "-z", c.ZooKeeper()))
	await := func(path string, there bool) {
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if is, _, err := to.Exists(path); err != nil || is != there {
				return fmt.Errorf("%s is there: %v, want %v (%v)", path, is, there, err)
			}
			return nil
		})
	}
	await("/a/gone", true)
	if err := from.Delete("/a/gone", -1); err != nil {
		t.Fatal(err)
	}
	from.make("/a/n-", []byte("new"), zk.FlagSequence)
	await("/a/n-0000000001", true)
	await("/a/gone", false)
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := p.WaitFor(harness.StartLimit); err != nil {
		t.Fatalf("%v\n%s", err, p.Tail(50))
	}
	want := from.tree("/a")
	old.Kill()
	runImport(t, 0, "--from-files", filepath.Join(old.Dir, "data"), "-z", c.ZooKeeper()+"/files")
	for _, dir := range []string{"/a", "/files/a"} {
		sameTrees(t, want, to.tree(dir))
		if made := to.make(dir+"/n-", nil, zk.FlagSequence); made != dir+"/n-0000000002" {
			t.Errorf("the next node is %s", made)
		}
	}
}

// With superuser credentials on both sides, protected znodes are imported. Kafka's own znodes under
// a configured chroot are skipped.
func TestImportIntoSecuredCluster(t *testing.T) {
	t.Parallel()
	sum := sha1.Sum([]byte("super:secret"))
	old := reference.ZooKeeper(t, "DigestAuthenticationProvider.superDigest=super:"+base64.StdEncoding.EncodeToString(sum[:]))
	c := harness.Prepare(t, harness.Options{})
	one, dir := c.Nodes[0], t.TempDir()
	one.Configure(map[string]string{
		"zookeeper.sasl.jaas.config": `org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="secret";`,
		"authorizer.class.name":      "kafka.security.auth.SimpleAclAuthorizer", "super.users": "User:admin", "zookeeper.chroots": "/kafka",
	})
	one.Start()
	c.AwaitServing()
	from, to := openZnodes(t, old.Addr), openZnodes(t, c.ZooKeeper())
	closed := zk.DigestACL(zk.PermAll, "owner", "secret")
	for _, p := range []string{"/mine", "/mine/a", "/mine/a/b", "/kafka", "/kafka/brokers", "/kafka/brokers/topics", "/kafka/brokers/topics/t"} {
		from.make(p, []byte("{}"), 0, closed...)
	}
	from.make("/mine/a/n-", nil, zk.FlagSequence, closed...)
	file := func(name, text string) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	proof := file("auth", "digest super:secret\n")
	login := file("admin.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";`+"\n")
	fixture.WantContains(t, runImport(t, 1, "--from", old.Addr, "-z", c.ZooKeeper(), "--auth", proof), "denied by an ACL at the target", "/mine/a")
	for range 2 {
		fixture.WantContains(t, runImport(t, 0, "--from", old.Addr, "-z", c.ZooKeeper(), "--auth", proof, "--command-config", login), "Kafka's own", "/kafka/brokers\n")
	}
	sameTrees(t, from.tree("/mine"), to.tree("/mine"))
	if made := to.make("/mine/a/n-", nil, zk.FlagSequence); made != "/mine/a/n-0000000002" {
		t.Errorf("the next node is %s", made)
	}
}

// A configured chroot is an alias of the target's root, so source znodes inside and outside it
// share one directory. Neither set may delete or overwrite the other.
func TestImportBesideAndBelowAChroot(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeper(t)
	c := harness.Prepare(t, harness.Options{})
	c.Nodes[0].Configure(map[string]string{"zookeeper.chroots": "/kafka"})
	c.Nodes[0].Start()
	c.AwaitServing()
	from, to := openZnodes(t, old.Addr), openZnodes(t, c.ZooKeeper())
	for _, p := range []string{"/app", "/app/a", "/kafka", "/kafka/manager", "/kafka/manager/b"} {
		from.make(p, []byte(p), 0)
	}
	run := func(code int, more ...string) string {
		t.Helper()
		said := runImport(t, code, append([]string{"--from", old.Addr, "-z", c.ZooKeeper(), "--delete"}, more...)...)
		for _, dir := range []string{"/app", "/kafka/manager"} {
			sameTrees(t, from.tree(dir), to.tree(dir))
		}
		return said
	}
	run(0)
	fixture.WantContains(t, run(0), " 0 created, 0 changed, 0 deleted")
	to.make("/extra", nil, 0)
	to.make("/manager/extra", nil, 0)
	fixture.WantContains(t, runImport(t, 0, "--from", old.Addr, "-z", c.ZooKeeper(), "--delete", "--dry-run"), " 0 created, 0 changed, 2 deleted")
	fixture.WantContains(t, run(0), " 0 created, 0 changed, 2 deleted")
	run(0, "--path", "/kafka")
	from.make("/kafka/app", nil, 0)
	from.make("/kafka/app/a", []byte("another"), 0)
	fixture.WantContains(t, run(1), "zookeeper.chroots", "/kafka/app\n")
}

// Imported configs, quotas, credentials and ACLs take effect on the Kafka port. Broker-specific
// znodes are skipped.
func TestImportOfKafkasSettings(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeper(t)
	c := harness.Start(t, harness.Options{Properties: map[string]string{"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}})
	harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
	from := openZnodes(t, old.Addr)
	config := func(entries string) string { return `{"config": {` + entries + `}, "version": 1}` }
	key := base64.StdEncoding.EncodeToString(make([]byte, 32))
	secured := append(zk.DigestACL(zk.PermAll, "owner", "secret"), zk.WorldACL(zk.PermRead)...)
	var write func(p string, data []byte)
	write = func(p string, data []byte) {
		if there, _, _ := from.Exists(path.Dir(p)); !there {
			write(path.Dir(p), nil)
		}
		from.make(p, data, 0, secured...)
	}
	for p, data := range map[string]string{
		"/config/topics/orders":         config(`"retention.ms":"123456789"`),
		"/config/clients/app":           config(`"producer_byte_rate":"1000"`),
		"/config/users/bob/clients/app": config(`"consumer_byte_rate":"2000"`),
		"/config/users/alice":           config(`"SCRAM-SHA-256":"salt=c2FsdA==,stored_key=` + key + `,server_key=` + key + `,iterations=4096"`),
		"/config/brokers/1":             config(`"log.cleaner.threads":"2"`),
		"/brokers/topics/orders":        `{"version":1,"partitions":{"0":[7]}}`,
		"/kafka-acl/Topic/orders":       `{"version":1,"acls":[{"principal":"User:alice","permissionType":"Allow","operation":"Read","host":"*"}]}`,
	} {
		write("/kafka"+p, []byte(data))
	}
	args := []string{"--from", old.Addr + "/kafka", "-z", c.ZooKeeper(), "--kafka-settings", "--ignore-acls"}
	fixture.WantContains(t, runImport(t, 0, args...), "/brokers /config/brokers")
	fixture.WantContains(t, runImport(t, 0, args...), " 0 created, 0 changed, 0 deleted, 0 counters")

	// Deleting the source's configs during --follow must keep those of live topics and those that
	// exist only in the target.
	to := openZnodes(t, c.ZooKeeper())
	await := func(path string) {
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error { _, _, err := to.Get(path); return err })
	}
	to.make("/config/clients/own", []byte(config(`"producer_byte_rate":"1000"`)), 0)
	for _, p := range []string{"/a", "/a/b", "/a/b/c", "/a/b/c/compared"} { // deeper nodes come later
		from.make("/kafka"+p, nil, 0)
	}
	testtool.Start(t, "import", exec.Command(harness.Binary(t, false), append([]string{"zk", "import", "--follow"}, args...)...))
	await("/a/b/c/compared")
	for _, p := range []string{"/topics/orders", "/clients/app", "/clients"} {
		if err := from.Delete("/kafka/config"+p, -1); err != nil {
			t.Fatal(err)
		}
	}
	from.make("/kafka/a/b/c/followed", nil, 0)
	await("/a/b/c/followed")
	if names, _, err := to.Children("/config/clients"); fmt.Sprint(names) != "[own]" {
		t.Errorf("clients with quotas: %v, %v", names, err)
	}

	admin := kadm.NewClient(harness.Client(t, c.Brokers()))
	shown := func(answer any, err error) string {
		text, _ := json.Marshal(answer)
		return fmt.Sprint(string(text), err)
	}
	fixture.WantContains(t, shown(admin.DescribeTopicConfigs(t.Context(), "orders")), "123456789")
	fixture.WantContains(t, shown(admin.DescribeClientQuotas(t.Context(), false, nil)), "producer_byte_rate", "consumer_byte_rate", "bob")
	fixture.WantContains(t, shown(admin.DescribeUserSCRAMs(t.Context())), "alice", "4096")
	fixture.WantContains(t, shown(admin.DescribeACLs(t.Context(), kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Operations(kadm.OpRead))), "User:alice")
}

// Protected user credentials are imported only into a cluster that also protects them.
func TestImportKeepsPasswordsHidden(t *testing.T) {
	t.Parallel()
	old := reference.ZooKeeper(t)
	from := openZnodes(t, old.Addr)
	from.make("/config", nil, 0)
	from.make("/config/users", nil, 0)
	from.make("/config/users/open", []byte(`{"version":1,"config":{}}`), 0)
	from.make("/config/users/closed", []byte(`{"version":1,"config":{}}`), 0, zk.DigestACL(zk.PermAll, "owner", "secret")...)
	args := []string{"--from", old.Addr, "--auth", ownersFile(t), "--kafka-settings", "-z"}

	c := harness.Start(t, harness.Options{})
	fixture.WantContains(t, runImport(t, 1, append(args, c.ZooKeeper())...), "authorizer", "/config/users/closed")
	if names, _, err := openZnodes(t, c.ZooKeeper()).Children("/config/users"); fmt.Sprint(names) != "[open]" {
		t.Errorf("world-readable users: %v, %v", names, err)
	}

	c = harness.Start(t, harness.Options{Properties: map[string]string{"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
		"allow.everyone.if.no.acl.found": "true", "super.users": "User:admin",
		"zookeeper.sasl.jaas.config": `org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="secret";`}})
	login := filepath.Join(t.TempDir(), "admin.properties")
	if err := os.WriteFile(login, []byte(`security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";
`), 0o600); err != nil {
		t.Fatal(err)
	}
	fixture.WantContains(t, runImport(t, 0, append(args, c.ZooKeeper(), "--command-config", login)...), " 2 created")
}
