//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package operations

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

// writeKeyStore writes a PEM key store for 127.0.0.1, and returns it with the hash by which Chromium can trust it.
func writeKeyStore(t *testing.T) (path, publicKeyHash string) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "server.pem")
	store := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	store = append(store, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(path, store, 0o600); err != nil {
		t.Fatal(err)
	}
	hash := sha256.Sum256(server.Certificate().RawSubjectPublicKeyInfo)
	return path, base64.StdEncoding.EncodeToString(hash[:])
}

// Over HTTPS, pages refresh and forms work with the credentials of a SASL user, within that user's ACLs.
func TestConsoleBehindSASLAndTLS(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{})
	keyStore, publicKeyHash := writeKeyStore(t)
	one, secure := c.Nodes[0], fmt.Sprintf(",SASL_SSL://127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":                                     one.Property("listeners") + secure,
		"advertised.listeners":                          one.Property("advertised.listeners") + secure,
		"ssl.keystore.type":                             "PEM",
		"ssl.keystore.location":                         keyStore,
		"sasl.enabled.mechanisms":                       "PLAIN",
		"listener.name.sasl_ssl.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="a" user_bob="b";`,
		"authorizer.class.name":                         "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                                   "User:admin;User:ANONYMOUS",
		"log.segment.delete.delay.ms":                   "3600000",
	})
	one.Start()
	c.AwaitServing()
	run, console := cliOf(t, c), "https://"+one.Admin
	run("a\n", "produce -t orders")
	run("", "acl allow User:bob describe,delete topic orders")
	browse := func(credentials string) *browser {
		b := newBrowser(t, chromedp.Flag("ignore-certificate-errors-spki-list", publicKeyHash))
		b.ignoreErrors("status of 40")
		b.open("https://" + credentials + "@" + one.Admin + "/change/create-topic") // a form asks even anonymous super users
		b.shows("h1", "Create a topic")
		return b
	}

	bob := browse("bob:b")
	bob.open(console + "/change/write-record?topic=orders")
	bob.press("[value=plan]")
	bob.press("[value=do]")
	bob.shows("h1", "Permission denied")
	bob.open(console + "/change/delete-topic?topic=orders")
	bob.shows(".change", "which could not be read")
	bob.press("[value=do]")
	bob.shows(".lead", "was deleted")
	bob.press(".note a")
	bob.shows("main", "User:bob lacks the permission Alter on Cluster")

	admin := browse("admin:a")
	admin.open(console + "/topics")
	admin.press(`[href*="undelete-topic"]`)
	admin.shows(".lead", "This restores")
	admin.press("[value=do]")
	admin.shows(".lead", "was undeleted")
	admin.open(console + "/topics/orders/records")
	run("later\n", "produce -t orders")
	admin.shows(".records li", "later")
	fixture.AwaitLog(t, one, "a user changed the cluster", "User:admin", "topic undelete orders")
}

// With an S3 store, the console lists the recovery points, and the command that it shows restores a deleted topic.
func TestConsoleWithAnS3Backup(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Properties: s3test.Start(t).Proxy(t).Settings("console")})
	run, b, console := cliOf(t, c), newBrowser(t), "http://"+c.Node(1).Admin
	run("a\nb\n", "produce -t orders")
	fixture.AwaitCLI(t, "", "backup", "create", "-b", c.Bootstrap())
	b.open(console + "/backup")
	b.shows("tr", "Complete")
	b.shows("main", "s3://", "barnabas topic restore TOPIC")
	if b.has("main", s3test.SecretKey) == nil {
		t.Error("the page shows the secret key")
	}
	b.auditAndCapture("backup")
	b.open(console + "/change/delete-topic?topic=orders")
	b.shows(".change", "will be deleted, with 2 records", "barnabas topic restore orders")
	b.auditAndCapture("delete-backed-up")
	b.press("[value=do]")
	b.shows(".change", "was deleted", "barnabas topic restore orders")
	if out, err := fixture.RunCLI(t, "", "topic", "undelete", "orders", "-b", c.Bootstrap()); err == nil || !strings.Contains(out, "barnabas topic restore orders") {
		t.Errorf("topic undelete: %v\n%s", err, out)
	}
	run("", "topic restore orders")
	fixture.AwaitCLI(t, "a\nb\n", "consume", "-t", "orders", "--from-beginning", "-e", "-b", c.Bootstrap())
}

// The cluster runs in memory, because the doctor warns of data in a temporary directory.
func TestConsoleCallsAHealthyClusterHealthy(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "orders", fixture.Partitions, 3, nil)
		fixture.Fill(t, c.Brokers(), "orders", 0, 10)
		for _, n := range c.Nodes {
			testtool.Eventually(t, harness.StartLimit, func() error {
				page := fixture.AdminText(t, n.Admin, "/")
				isHealthy := strings.Contains(page, `<span class="state good">The cluster is healthy`)
				if !isHealthy || strings.Contains(page, "troubles") || strings.Contains(page, "out of date") {
					return fmt.Errorf("node %d shows %s", n.ID, page)
				}
				return nil
			})
		}
	})
}
