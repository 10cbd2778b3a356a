package mirroring

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// passwordSource is a cluster with the topic orders and a SASL listener for the user mirror.
type passwordSource struct {
	*site
	secure, dir string
	produced    int
}

// newPasswordSource starts the cluster without the topic and the listener.
func newPasswordSource(t *testing.T) *passwordSource {
	s := &passwordSource{site: start(t, harness.Options{}), dir: t.TempDir()}
	host, _, _ := strings.Cut(s.addr, ":")
	s.secure = fmt.Sprint(host, ":", testtool.FreePort(t))
	return s
}

func startPasswordSource(t *testing.T, password string) *passwordSource {
	s := newPasswordSource(t)
	s.setPassword(password)
	s.run("topic create orders")
	return s
}

func (s *passwordSource) setPassword(password string) {
	n, listeners := s.Nodes[0], "PLAINTEXT://"+s.addr+",SASL_PLAINTEXT://"+s.secure
	n.Stop()
	n.Configure(map[string]string{"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="` + password + `";`})
	n.Start()
	s.AwaitServing()
}

func (s *passwordSource) write(name, text string) string {
	must(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
	return filepath.Join(s.dir, name)
}

func (s *passwordSource) config(password string) string {
	return " --from-config " + s.write("client", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=mirror\nsasl.password="+password)
}

// reaches checks that mirror m copies a new record and a new commit.
func (s *passwordSource) reaches(to *site) {
	s.t.Helper()
	s.produce("orders", "a", 1)
	s.produced++
	s.commit("billing", "orders", int64(s.produced))
	to.awaitEnd("m", "orders", 0, s.produced)
	to.awaitOffset("billing", "orders", int64(s.produced))
}

func keyDir(n *harness.Node) string { return filepath.Join(n.Property("log.dirs"), "mirror-keys") }

func TestCredentialsStayOffTheDisk(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const fileProvider = "org.apache.kafka.common.config.provider.FileConfigProvider"
		from := startPasswordSource(t, "hunter2-old")
		secrets := from.write("secrets", "password=hunter2-old")
		to := start(t, harness.Options{Nodes: 3, Properties: map[string]string{"config.providers": "file",
			"config.providers.file.class": fileProvider, "config.providers.file.param.allowed.paths": secrets}})
		absent := to.Node(3)
		absent.Stop()
		to.await("mirror create m -r 2 --from "+from.secure+from.config("hunter2-old"), "created|already exists")
		absent.Start()
		from.reaches(to)
		testtool.Eventually(t, waitTimeout, func() error {
			_, err := absent.FS().Stat(keyDir(absent))
			return err
		})

		reference := "${file:" + secrets + ":password}"
		to.fails("mirror alter m"+from.config("${file:"+from.write("other", "password=x")+":password}"), "outside param.allowed.paths")
		to.run("mirror alter m" + from.config(reference))
		from.setPassword("hunter2-new")
		to.await("mirror describe m", `orders +0 +authentication`)
		from.write("secrets", "password=hunter2-new")
		from.reaches(to)
		to.fails("mirror verify m"+from.config(reference), "declare config.providers")
		to.run("mirror verify m" + from.config(reference+"\nconfig.providers=file\nconfig.providers.file.class="+fileProvider))

		requireNoPassword := func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			if bytes.Contains(data, []byte("hunter2")) {
				t.Errorf("%s holds the password", path)
			}
			return err
		}
		for _, n := range to.Nodes {
			n.Kill()
			must(t, filepath.WalkDir(n.RealCopy(n.LogDirs()[0]), requireNoPassword))
		}
		must(t, filepath.WalkDir(to.Dir, requireNoPassword))
	})
}
