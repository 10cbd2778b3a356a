//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package mirroring

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestCredentialsAndACLs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	server := httptest.NewTLSServer(nil) // for its certificate, which is valid for 127.0.0.1
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	must(t, err)
	cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	keyStore := write("server.pem", cert+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))

	authorized := harness.Options{Properties: map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}}
	from, to := start(t, authorized), start(t, authorized)
	secure := fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
	setPassword := func(password string) {
		listeners := "PLAINTEXT://" + from.addr + ",SASL_SSL://" + secure
		from.Nodes[0].Stop()
		from.Nodes[0].Configure(map[string]string{"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "PLAIN",
			"ssl.keystore.type": "PEM", "ssl.keystore.location": keyStore,
			"listener.name.sasl_ssl.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="` + password + `";`})
		from.Nodes[0].Start()
		from.AwaitServing()
	}
	config := func(password string) string {
		return " --from-config " + write("client", "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=mirror\nsasl.password="+password+
			"\nssl.truststore.location="+write("trust.pem", strings.Repeat(cert, 150)))
	}
	allow := func(s *site, user string, b *kadm.ACLBuilder, ops ...kadm.ACLOperation) *kadm.ACLBuilder {
		_, err := s.admin.CreateACLs(s.ctx(), b.Allow("User:"+user).AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(ops...))
		must(t, err)
		return b
	}
	setPassword("hunter2-old")
	from.run("topic create orders")
	from.produce("orders", "a", 3)
	from.commit("billing", "orders", 2)
	allow(from, "mirror", kadm.NewACLs().Topics("*"), kadm.OpRead, kadm.OpDescribeConfigs) // the permissions that the guide lists
	allow(from, "mirror", kadm.NewACLs().Groups("*").Clusters(), kadm.OpDescribe)
	allow(from, "unrelated", kadm.NewACLs().Topics("other").Clusters(), kadm.OpAlter)
	alice := allow(from, "alice", kadm.NewACLs().Topics("orders"), kadm.OpRead)
	allow(to, "local", kadm.NewACLs().Topics("orders"), kadm.OpRead)

	to.fails("mirror create m --from "+secure, "--from-config")
	to.fails("mirror create m --from "+secure+config("wrong"), "authentication at the source failed")
	to.run("mirror create m --acls --from " + secure + config("hunter2-old"))
	must(t, os.Remove(filepath.Join(dir, "trust.pem")))
	to.awaitOffset("billing", "orders", 2)
	to.await("acl list", "User:alice")
	to.fails("mirror alter m --from "+from.addr, "never sent to a new address")

	setPassword("hunter2-new")
	to.await("mirror describe m", `orders +0 +authentication`)
	from.produce("orders", "b", 3)
	to.run("mirror alter m" + config("hunter2-new"))
	to.awaitEnd("m", "orders", 0, 6)
	for _, path := range []string{"/v1/mirrors", "/v1/mirrors/m", "/mirrors/m", "/v1/status", "/v1/checkup", "/metrics", "/v1/cluster/backup"} {
		if strings.Contains(to.get(path), "hunter2") {
			t.Errorf("%s reveals the password", path)
		}
	}
	if to.Nodes[0].Logged("hunter2") > 0 {
		t.Error("the log reveals the password")
	}

	backup := write("backup", to.get("/v1/cluster/backup"))
	to.Nodes[0].Stop()
	if out, err := barnabas(t, "cluster", "recover", to.Nodes[0].Property("log.dirs"), "--from", backup, "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	to.Nodes[0].Start()
	to.await("mirror describe m", "restored from a backup")
	to.run("mirror alter m" + config("hunter2-new"))

	_, err = from.admin.DeleteACLs(from.ctx(), alice)
	must(t, err)
	to.run("mirror promote m --quiet-period 10ms")
	if out := to.run("acl list"); strings.Contains(out, "alice") || strings.Contains(out, "unrelated") || !strings.Contains(out, "User:local") {
		t.Error("wrong ACLs after the promotion")
	}

	as := " --command-config " + strings.Fields(config("hunter2-new"))[1]
	from.run("mirror list" + as)
	from.fails("mirror create back --from "+to.addr+as, "lacks the permission")
}
