package harness

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// ProxyPeers routes the traffic among the brokers of Kafka 1.1.1, and among the servers of its
// ensemble, through the returned Links. Clients connect directly, and so do brokers to ZooKeeper.
// The ends are the hosts, named from "1". Call it before the cluster starts.
func ProxyPeers(t testing.TB, r *reference.Cluster) Links {
	t.Helper()
	c := &Cluster{Net: proxy.New()}
	t.Cleanup(c.Net.Close)
	for _, h := range r.Brokers {
		editFile(t, h.Config, func(config string) string { return config + c.proxyBroker(t, h) })
	}
	for _, h := range r.Ensemble {
		editFile(t, h.ZooConfig, func(config string) string { return c.proxyQuorum(t, r.Ensemble, h, config) })
	}
	return c.Net
}

func editFile(t testing.TB, file string, edit func(string) string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(edit(string(text))), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// endOf names the host with an ID, which counts from 0.
func endOf(hostID int) string { return strconv.Itoa(hostID + 1) }

// proxyBroker returns the properties that give a broker a proxied listener for the other brokers.
func (c *Cluster) proxyBroker(t testing.TB, h *reference.Host) string {
	forClients := "PLAINTEXT://" + h.Addr(h.Ports.Kafka)
	forBrokers := h.Addr(h.Ports.Cluster)
	return strings.Join([]string{
		"listeners=" + forClients + ",BROKERS://" + forBrokers,
		"advertised.listeners=" + forClients + ",BROKERS://" + c.link(t, "brokers", endOf(h.ID), forBrokers, identifyBroker),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT",
		"inter.broker.listener.name=BROKERS",
	}, "\n") + "\n"
}

// brokerClientID matches the client IDs of a broker's controller, fetchers and transaction marker sender.
var brokerClientID = regexp.MustCompile(`^(?:broker-)?(\d+)(?:-|$)`)

// identifyBroker names a Kafka broker by the client ID of its first request. A broker also connects
// to itself, and that connection crosses no link.
func identifyBroker(r io.Reader) (string, error) {
	var header struct {
		Size, KeyAndVersion, CorrelationID uint32
		ClientIDLength                     uint16
	}
	if err := binary.Read(r, binary.BigEndian, &header); err != nil {
		return "", err
	}
	clientID := make([]byte, header.ClientIDLength)
	if _, err := io.ReadFull(r, clientID); err != nil {
		return "", err
	}
	match := brokerClientID.FindSubmatch(clientID)
	if match == nil {
		return "", fmt.Errorf("client ID %q names no broker", clientID)
	}
	brokerID, err := strconv.Atoi(string(match[1]))
	return endOf(brokerID), err
}

// proxyQuorum returns a server's zoo.cfg with proxies in place of the other servers. A line has one
// host for both the quorum port and the election port, so both are proxied.
func (c *Cluster) proxyQuorum(t testing.TB, ensemble []*reference.Host, from *reference.Host, config string) string {
	source := endOf(from.ID)
	for _, to := range ensemble {
		if to == from {
			continue
		}
		match := regexp.MustCompile("=" + regexp.QuoteMeta(to.IP) + `:(\d+):(\d+)`).FindStringSubmatch(config)
		if match == nil {
			t.Fatalf("%s lists no server at %s", from.ZooConfig, to.IP)
		}
		target := net.JoinHostPort(to.IP, match[1])
		quorum := c.link(t, "quorum from "+source, endOf(to.ID), target, onceListening(target, source))
		election := c.link(t, "election from "+source, endOf(to.ID), net.JoinHostPort(to.IP, match[2]), proxy.Always(source))
		_, electionPort, _ := strings.Cut(election, ":")
		config = strings.Replace(config, match[0], "="+quorum+":"+electionPort, 1)
	}
	return config
}

// onceListening is like proxy.Always, but holds a connection until a new ZooKeeper leader has opened
// its quorum port. A follower retries after a refusal, but the proxy's reset would start another election.
func onceListening(target, source string) proxy.Identify {
	const limit = 5 * time.Second
	return func(io.Reader) (string, error) {
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			probe, err := net.DialTimeout("tcp", target, limit)
			if err == nil {
				return source, probe.Close()
			}
			if time.Since(began) > limit {
				return "", err
			}
		}
	}
}
