//go:build release || compat

// CI leaves out tests that run broker processes in real time.

package packaging

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const imageVolume = "/var/lib/barnabas"

// container stands in for one: a volume, an environment, and a free loopback address for each port.
type container struct {
	t              *testing.T
	binary, volume string
	env            []string
	addr           map[string]string // by the port in a real container
}

func newContainer(t *testing.T, binary string) *container {
	c := &container{t: t, binary: binary, volume: testtool.Folder(t), addr: map[string]string{}}
	for _, port := range []string{"9092", "19092", "2181", "8080", "7946"} {
		c.addr[port] = fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
	}
	c.env = []string{"KAFKA_LISTENERS=PLAINTEXT://" + c.addr["9092"], "BARNABAS_ZOOKEEPER_LISTENER=" + c.addr["2181"],
		"BARNABAS_ADMIN_LISTENER=" + c.addr["8080"], "BARNABAS_CLUSTER_LISTENER=" + c.addr["7946"],
		"BARNABAS_BOOTSTRAP_SERVER=" + c.addr["9092"], "BARNABAS_ADMIN=" + c.addr["8080"]}
	return c
}

// instruction returns the argument list of a Dockerfile instruction.
func (c *container) instruction(name string) (args []string) {
	m := regexp.MustCompile(`(?m)^` + name + ` [^\[\n]*(\[.*\])$`).FindSubmatch(repositoryFile(c.t, "Dockerfile"))
	if m == nil {
		c.t.Fatalf("the Dockerfile has no %s", name)
	}
	must(c.t, json.Unmarshal([]byte(strings.ReplaceAll(string(m[1]), imageVolume, c.volume)), &args))
	return args
}

// start runs the given command, or the image's.
func (c *container) start(args ...string) *testtool.Process {
	if args == nil {
		args = c.instruction("CMD")
	}
	cmd := exec.Command(c.binary, args...)
	cmd.Dir, cmd.Env = c.volume, c.env
	return testtool.Start(c.t, args[0], cmd)
}

func (c *container) exec(stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.binary, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Env, cmd.Stdin, cmd.Stderr = c.volume, c.env, strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("barnabas %q: %w\n%s", args, err, stderr.String())
	}
	return string(out), err
}

func (c *container) expect(want string, args ...string) string {
	c.t.Helper()
	out, err := c.exec("", args...)
	if err != nil || !strings.Contains(out, want) {
		c.t.Fatalf("barnabas %q printed %q, want %q: %v", args, out, want, err)
	}
	return out
}

func (c *container) health() error {
	_, err := c.exec("", c.instruction("HEALTHCHECK")[1:]...)
	return err
}

func (c *container) awaitHealthy() {
	c.t.Helper()
	testtool.Eventually(c.t, harness.StartLimit, c.health)
}

// roundTrip produces a record and reads it with a ZooKeeper-based consumer.
func (c *container) roundTrip() {
	c.t.Helper()
	_, err := c.exec("hello\n", "produce", "--topic", "greetings")
	must(c.t, err)
	c.expect("hello\n", "consume", "--topic", "greetings", "--zookeeper", c.addr["2181"], "--from-beginning", "--count", "1")
}

// browse returns the status that a browser gets when it opens the console under a host name.
func (c *container) browse(host string) int {
	req, err := http.NewRequest(http.MethodGet, "http://"+c.addr["8080"], nil)
	must(c.t, err)
	req.Host = host
	req.Header.Set("User-Agent", "Mozilla/5.0")
	resp, err := http.DefaultClient.Do(req)
	must(c.t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	must(c.t, err)
	return resp.StatusCode
}

func awaitLog(t *testing.T, p *testtool.Process, text string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if !strings.Contains(p.Tail(1000), text) {
			return fmt.Errorf("%s has not logged %q", p.Name, text)
		}
		return nil
	})
}

func TestSingleContainer(t *testing.T) {
	t.Parallel()
	c, data := newContainer(t, harness.Binary(t, false)), testtool.Folder(t)
	c.env = append(c.env, "BARNABAS_LOG_DIRS="+data, "BARNABAS_CONSOLE_HOSTS=barnabas.kafka.svc")
	if c.health() == nil {
		t.Error("healthy before the start")
	}
	server := c.start()
	c.awaitHealthy()
	c.expect("--join", "cluster", "init") // the second step of the 0.1.0 image
	c.roundTrip()
	if named, other := c.browse("barnabas.kafka.svc:8080"), c.browse("other.example:8080"); named != http.StatusOK || other != http.StatusForbidden {
		t.Errorf("the console returns %d for its configured name and %d for another", named, other)
	}
	if strings.Contains(server.Tail(1000), "configuration warning") {
		t.Error("the server warns about the client's variables")
	}
	server.Kill()

	c.volume = testtool.Folder(t) // only the user's volume outlives the container
	c.start()
	c.awaitHealthy()
	c.expect("hello\n", "consume", "--topic", "greetings", "--from-beginning", "--exit-at-end")
	c.expect("already initialized", "cluster", "init", "--if-not-exists")
	if _, err := c.exec("", "cluster", "init"); err == nil {
		t.Error("a second cluster init succeeded")
	}
}

func TestInitNeverCreatesASecondCluster(t *testing.T) {
	t.Parallel()
	first := newContainer(t, harness.Binary(t, false))
	early := first.start("cluster", "init", "--wait", "2m")
	awaitLog(t, early, "waiting up to")
	server := first.start("server", "--log.dirs", first.volume)
	must(t, early.WaitFor(harness.StartLimit))
	_, token, _ := strings.Cut(strings.TrimSpace(early.Tail(5)), "--token ")
	for range 2 {
		c := newContainer(t, first.binary)
		c.env = append(c.env, "BARNABAS_JOIN="+first.addr["7946"], "BARNABAS_TOKEN="+token)
		c.start()
		c.awaitHealthy()
	}
	first.awaitThreeVoters()

	server.Kill()
	first.volume = testtool.Folder(t)
	first.env = append(first.env, "BARNABAS_CLUSTER_HEARTBEAT_TIMEOUT_MS=2000") // allows for a slow machine
	awaitLog(t, first.start(), "no cluster was initialized")
	if err := first.health(); err == nil || !strings.Contains(err.Error(), "has a member at this address") {
		t.Errorf("health after losing the volume: %v", err)
	}
}

func (c *container) awaitThreeVoters() {
	c.t.Helper()
	testtool.Eventually(c.t, harness.StartLimit, func() error {
		out, err := c.exec("", "cluster", "status")
		if err == nil && !strings.Contains(out, "3 of 3 voters") {
			err = fmt.Errorf("cluster status: %s", out)
		}
		return err
	})
}

// network maps the host:port addresses of a deployment to loopback.
type network map[string]string

var hostAndPort = regexp.MustCompile(`[a-z0-9.-]*:[0-9]{4,5}\b`)

// translate replaces the addresses in a setting of c, and fails for one that leads nowhere. An address without a host, or on 127.0.0.1, is c's own.
func (n network) translate(c *container, value string) string {
	return hostAndPort.ReplaceAllStringFunc(value, func(addr string) string {
		local := n[addr]
		if host, port, _ := strings.Cut(addr, ":"); host == "" || host == "127.0.0.1" {
			local = c.addr[port]
		}
		if local == "" {
			c.t.Fatalf("nothing listens at %s, in %s", addr, value)
		}
		return local
	})
}

func (n network) add(host string, c *container) {
	for port, addr := range c.addr {
		n[host+":"+port] = addr
	}
}

func TestCompose(t *testing.T) {
	t.Parallel()
	var compose struct {
		Services map[string]struct {
			Environment    map[string]string
			Ports, Volumes []string
		}
	}
	must(t, yaml.Unmarshal(repositoryFile(t, "compose.yaml"), &compose))
	containers, net := map[string]*container{}, network{}
	for name, service := range compose.Services {
		c := newContainer(t, harness.Binary(t, false))
		containers[name] = c
		net.add(name, c)
		for _, published := range service.Ports {
			parts := strings.Split(published, ":")
			net["localhost:"+parts[1]] = c.addr[parts[2]]
		}
		if !slices.ContainsFunc(service.Volumes, func(v string) bool { return strings.HasSuffix(v, ":"+imageVolume) }) {
			t.Errorf("%s has no volume at %s", name, imageVolume)
		}
	}
	servers := map[string]*testtool.Process{}
	for name, c := range containers {
		for key, value := range compose.Services[name].Environment {
			c.env = append(c.env, key+"="+net.translate(c, os.Expand(value, func(string) string { return "" })))
		}
		servers[name] = c.start()
	}
	for name, c := range containers {
		c.awaitHealthy()
		if strings.Contains(servers[name].Tail(1000), "configuration warning") {
			t.Errorf("%s has configuration warnings", name)
		}
		awaitLog(t, servers[name], "has no certificate")
	}
	c := containers["barnabas-2"]
	c.awaitThreeVoters()
	if out, _ := c.exec("", "cluster", "doctor"); !regexp.MustCompile(`WARN .*has no certificate`).MatchString(out) {
		t.Errorf("the doctor does not warn about the cluster port:\n%s", out)
	}
	c.roundTrip()
	c.expect("replication factor 3", "topic", "describe", "greetings")
	c.expect(net["barnabas-3:19092"], "cluster", "status") // commands in a container must get the internal addresses
	c.expect("hello\n", "consume", "-b", net["barnabas-3:19092"], "--topic", "greetings", "--from-beginning", "--exit-at-end")
}
