//go:build release

package operations

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
)

// Every command of the page works as printed. Only /etc/barnabas is each host's home directory here.
func TestSecuredClusterGuide(t *testing.T) {
	s := newSite(t, "kafka1", "kafka2", "kafka3", "old1")
	one, old := s.hosts["kafka1"], s.hosts["old1"]
	step := func(title string) section { return s.section("secured-cluster", title) }

	one.run(step("1. Create the certificates").fenced[0])
	configure := step("2. Configure the nodes")
	for _, name := range []string{"kafka1", "kafka2", "kafka3"} {
		h := s.hosts[name]
		one.run("mv " + name + ".pem " + h.home + "/broker.pem")
		h.write("server.properties", strings.ReplaceAll(configure.fenced[0], "/etc/barnabas", h.home))
	}
	configure.runAll(one)

	form := step("3. Form the cluster")
	one.start(form.find("kafka1$ barnabas server"))
	one.run(form.find("openssl rand"))
	s.useToken(one.run(form.find("cluster init")))
	for _, name := range []string{"kafka2", "kafka3"} {
		s.hosts[name].start(form.find(name + "$"))
	}

	profile := step("4. Save the administrator's profile")
	one.run(profile.fenced[0])
	one.await(profile.find("cluster status"), "3 of 3 voters")
	one.await(profile.find("cluster doctor"), "")
	fixture.WantContains(t, one.run(profile.find("zk ls")), "1\n2\n3\n")
	one.run("barnabas cluster health " + profile.find("--profile prod"))

	application := step("5. Admit an application")
	one.run(application.fenced[0])
	one.run(application.find("barnabas produce"))
	fixture.WantContains(t, one.run(application.find("barnabas consume")), "hello\n")
	fixture.WantContains(t, one.run("barnabas zk ls /brokers/topics"), "orders")
	fixture.WantContains(t, one.fail("barnabas topic create payments --command-config alice.properties"), "TOPIC_AUTHORIZATION_FAILED")
	old.fail("barnabas consume -t orders --from-beginning -e -b kafka1" + domain + ":9092")
	s.substitutions["10.1.2.3"] = "192.0.2.4" // old1
	one.run(application.find("ANONYMOUS read topic"))
	one.run(application.find("ANONYMOUS read group"))
	fixture.WantContains(t, old.run("barnabas consume -t orders --from-beginning -n 1 -g billing -z kafka1"+domain+":2181"), "hello\n")

	old.start("barnabas server --init --log.dirs " + dataDir)
	old.await("barnabas cluster health --ready", "")
	old.run("echo paid | barnabas produce -t bills")
	fixture.WantContains(t, step("6. Grow the cluster, or copy another").runAll(one), "--token")
	one.await("barnabas consume -t bills --from-beginning -e", "paid")
}
