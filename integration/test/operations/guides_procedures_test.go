//go:build release

// CI leaves out tests that need root, a time namespace or loop devices.

package operations

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
)

const dataDir = "/var/lib/barnabas"

// A cluster with TLS, SCRAM and ACLs loses a broker and then its quorum. Its nodes bind only their
// DNS names, and have certificates only for those.
func TestSecureProductionCluster(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3")
	one, two, three := s.hosts["kafka1"], s.hosts["kafka2"], s.hosts["kafka3"]
	s.configureForProduction(one, two, three)
	s.secure(one, two, three)
	users := s.section("security", "3. Create users and ACLs")
	s.createCluster(users.find("cluster init"))
	for _, command := range []string{"user set alice", "topic create", "topic orders", "group readers"} {
		one.run(users.find(command))
	}
	clients := s.section("security", "4. Connect")
	two.run(clients.find("barnabas produce"))
	fixture.WantContains(t, two.fail(clients.find("create payments")), "TOPIC_AUTHORIZATION_FAILED")
	one.run("barnabas cluster token --admin kafka1" + domain + ":8080")
	fixture.WantContains(t, one.run("barnabas cluster doctor"), `certificate "CN=kafka2.example.com" (listener SASL_SSL, admin port) expires at`)
	s.renewCertificate(one)

	three.server.Kill()
	three.run(s.section("recovery", "Move and copy files").find("set-aside"))
	s.useToken(one.run("barnabas cluster token"))
	withoutSettings := strings.Replace(s.section("operations", "Replace a dead broker").find("kafka3$"), "--config server.properties", "--log.dirs "+dataDir, 1)
	fixture.WantContains(t, three.fail(withoutSettings), "listeners is PLAINTEXT here", "authorizer.class.name", "--allow-different-settings")
	s.replace(three)
	three.wantRecords("hello\n")

	for _, lost := range []*host{two, three} {
		lost.server.Kill()
		lost.run("rm -r " + dataDir)
	}
	fixture.WantContains(t, one.fail("barnabas cluster status"), "state of partitions is unknown", "cluster recover")
	one.stop()
	s.section("recovery", "Restore the quorum").runAll(one)
	s.startAll(one)
	s.bringPartitionsOnline(two, three)
	two.run("echo again | barnabas produce --topic orders")
	three.wantRecords("hello\nagain\n")
}

func TestEnableSASLOnARunningCluster(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3")
	one, nodes := s.createPlainCluster()
	one.run(s.section("security", "3. Create users and ACLs").fenced[0])
	one.run("sed -i -e s/SASL_SSL/SASL_PLAINTEXT/ -e /^ssl/d admin.properties alice.properties")

	steps, want := s.section("security", "Enable SASL on a running cluster"), "hello\n"
	restartEach := func(settings []string, clientFlags string) {
		for _, h := range nodes {
			h.configure(settings...)
			h.stop()
			s.startAll(h)
			h.await(s.section("upgrades", "Rolling upgrade").find("--insync"), "")
			one.run("echo " + h.name + " | barnabas produce --topic orders " + clientFlags)
			want += h.name + "\n"
		}
	}
	one.run(steps.find("user set admin"))
	settings := steps.properties()
	restartEach(settings, "")
	one.run(steps.find("user set alice"))
	for i := range settings {
		settings[i] = regexp.MustCompile(`=PLAINTEXT://[^,]*,`).ReplaceAllString(settings[i], "=")
	}
	const asAlice = "-b kafka2:9093 --command-config alice.properties"
	restartEach(settings, asAlice)

	one.wantRecords(want, asAlice)
	fixture.WantContains(t, one.fail("barnabas cluster token"), "authentication required")
	fixture.WantContains(t, one.fail("barnabas cluster status -b kafka1:9093"), "SASL")
	one.run("barnabas cluster token --command-config admin.properties")
	if out := one.run("barnabas cluster doctor --command-config admin.properties"); strings.Contains(out, "Settings") {
		t.Errorf("the nodes still differ:\n%s", out)
	}
}

func TestRecoveries(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3", "new1")
	store := "object.storage.url=file://" + s.dir + "/store"
	s.hosts["new1"].run("mkdir ../store")
	one, nodes := s.createPlainCluster(store)

	s.section("recovery", "The delete delay").runAll(one)
	one.run("barnabas topic delete orders --yes")
	s.section("recovery", "Undelete a topic").runAll(one)
	one.wantRecords("hello\n")
	s.section("backup", "Enable backups").runAll(one)

	metadata := s.section("recovery", "Back up and restore metadata")
	s.substitutions["DIRECTORY"], s.substitutions["FILE"] = dataDir, "metadata.backup"
	one.run(metadata.find("cluster backup"))
	for _, h := range nodes {
		h.server.Kill()
	}
	one.run(metadata.find("cluster recover"))
	one.run(metadata.find("cluster recover") + " --yes")
	s.startAll(nodes...)
	s.bringPartitionsOnline()
	one.wantRecords("hello\n")

	for _, h := range nodes {
		h.server.Kill()
	}
	fresh, create := s.hosts["new1"], s.section("operations", "Create a cluster")
	fresh.configure("log.dirs="+dataDir, store)
	fresh.start(create.find("kafka1$ barnabas server"))
	fresh.run(create.find("cluster init"))
	s.section("backup", "Restore a cluster").runAll(fresh)
	fresh.wantRecords("hello\n")
}

func TestAddAndRemoveABroker(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3", "kafka4")
	one, nodes := s.createPlainCluster()
	four, add := s.hosts["kafka4"], s.section("operations", "Add a broker")
	s.configureForProduction(four)
	// The printed command suffices. Only the home directory differs between these hosts.
	_, printed, _ := strings.Cut(one.run(add.find("cluster token")), "\n")
	four.start(strings.Replace(printed, one.home, four.home, 1))
	four.await("barnabas cluster health --insync", "")
	one.run(add.find("balance --yes"))

	remove := s.section("operations", "Remove a broker")
	one.run(remove.find("moves its replicas"))
	nodes[2].stop()
	one.run(remove.find("unregisters"))
	one.await("barnabas cluster status", "3 of 3 voters")
	four.wantRecords("hello\n")
}

// A broker's disk moves to a host with another name and IP address. The broker keeps its ID and its vote.
func TestChangeABrokersAddress(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3", "kafka5")
	one, nodes := s.createPlainCluster()
	three, five := nodes[2], s.hosts["kafka5"]
	steps := s.section("operations", "Change a broker's address")

	three.stop()
	five.run("mv " + three.home + "/lib/barnabas " + dataDir)
	s.configureForProduction(five)
	five.configure("node.id=3", "broker.rack=zone-3")
	fixture.WantContains(t, five.run(steps.find("--check")), steps.properties()...)
	s.startAll(five)
	five.await(steps.find("--insync"), "")

	one.await(steps.find("cluster status"), "3       kafka5"+domain+":9092")
	one.await(steps.find("cluster status"), "3 of 3 voters")
	one.stop()
	five.run("echo again | barnabas produce --topic orders")
	five.wantRecords("hello\nagain\n")
}

func (h *host) id() string { return strings.TrimPrefix(h.name, "kafka") }

func (s *site) configureForProduction(nodes ...*host) {
	settings := s.section("production", "Settings")
	for _, h := range nodes {
		h.configure(append(settings.properties(), "node.id="+h.id(), "broker.rack=zone-"+h.id())...)
		h.run(settings.find("--check"))
	}
}

// secure adapts the security guide's example to a real cluster. The brokers' certificates expire soon.
func (s *site) secure(nodes ...*host) {
	certificates, first := s.section("security", "1. Create a test certificate"), nodes[0]
	createCA := certificates.find("-x509")
	first.run(createCA)
	first.run(s.section("security", "3. Create users and ACLs").fenced[0])
	for _, h := range nodes {
		if h != first {
			first.run("cp ca.* admin.* alice.* " + h.home)
		}
		h.run(strings.NewReplacer(createCA, "", "localhost", h.name+domain, ",IP:127.0.0.1", "").Replace(certificates.fenced[0]))
		s.ageCertificate(h)
		h.run(certificates.find("> broker.pem"))
		h.configure(s.section("security", "2. Start the broker").properties()...)
		address := "SASL_SSL://" + h.name + domain + ":9092"
		h.configure("log.dirs="+dataDir, "listeners="+address, "advertised.listeners="+address)
		h.profile = append(h.profile, s.section("security", "4. Connect").find("export "))
	}
}

// renewCertificate replaces kafka1's certificate while it runs, and waits until clients get the new one.
func (s *site) renewCertificate(one *host) {
	steps := s.section("security", "Renew a certificate")
	one.run(s.section("security", "1. Create a test certificate").find("-CAcreateserial"))
	newExpiry := one.run("openssl x509 -in broker.crt -noout -enddate")
	showExpiry := strings.Replace(steps.find("s_client"), ":9093", ":9092", 1)
	if one.run(showExpiry) == newExpiry {
		s.t.Fatal("the old and the new certificate cannot be told apart")
	}
	for _, command := range []string{"cp -p", "cat broker.key", "mv broker.new"} {
		one.run(steps.find(command))
	}
	one.await(showExpiry, newExpiry)
}

// createCluster forms a cluster of kafka1 to kafka3.
func (s *site) createCluster(initialize string) {
	create, one := s.section("operations", "Create a cluster"), s.hosts["kafka1"]
	one.start(create.find("kafka1$ barnabas server"))
	s.useToken(one.run(initialize))
	for _, name := range []string{"kafka2", "kafka3"} {
		s.hosts[name].start(create.find(name + "$"))
	}
	one.await(create.find("cluster status"), "3 of 3 voters")
}

// createPlainCluster returns a cluster without authentication, whose topic orders has one record.
func (s *site) createPlainCluster(settings ...string) (first *host, all []*host) {
	all = []*host{s.hosts["kafka1"], s.hosts["kafka2"], s.hosts["kafka3"]}
	s.configureForProduction(all...)
	for _, h := range all {
		h.configure(settings...)
	}
	s.createCluster(s.section("operations", "Create a cluster").find("cluster init"))
	all[0].run("barnabas topic create orders; echo hello | barnabas produce --topic orders")
	return all[0], all
}

// useToken makes later commands use the token in the output of `cluster init` or `cluster token`.
func (s *site) useToken(output string) {
	s.substitutions["--token ..."] = regexp.MustCompile(`--token \S+`).FindString(output)
}

// startAll starts existing nodes in order.
func (s *site) startAll(nodes ...*host) {
	for _, h := range nodes {
		h.start(s.section("operations", "Create a cluster").find("kafka1$ barnabas server"))
	}
	for _, h := range nodes {
		h.await("barnabas cluster health --ready", "")
	}
}

// replace starts replacements for dead brokers, and waits until they are in sync.
func (s *site) replace(lost ...*host) {
	steps, one := s.section("operations", "Replace a dead broker"), s.hosts["kafka1"]
	for _, h := range lost {
		one.await(steps.find("cluster status"), "")
		s.useToken(one.run(steps.find("cluster token")))
		h.start(strings.Replace(steps.find("kafka3$"), "--node.id 3", "--node.id "+h.id(), 1))
		h.await(steps.find("--insync"), "")
	}
}

func (s *site) bringPartitionsOnline(lost ...*host) {
	one := s.hosts["kafka1"]
	s.section("recovery", "Bring the partitions online").runAll(one)
	s.replace(lost...)
	one.await("barnabas cluster status", " 0 under-replicated")
	s.section("recovery", "Resume retention").runAll(one)
}

func (h *host) wantRecords(want string, flags ...string) {
	h.t.Helper()
	if got := h.run(fmt.Sprintf("barnabas consume --topic orders --offset earliest --exit-at-end %s 2> consume.log", strings.Join(flags, " "))); got != want {
		h.t.Fatalf("%s read %q, want %q", h.name, got, want)
	}
}
