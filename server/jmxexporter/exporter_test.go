package jmxexporter

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dlclark/regexp2/v2"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

const (
	address   = "10.0.0.1:7071"
	stateRule = "rules: [{pattern: BrokerState, name: state}]\n"
)

type fixture struct {
	*Exporter
	t      *testing.T
	log    testtool.Log
	state  State
	secure *tls.Config // of the client
}

// withExporter runs a test in virtual time, with an Exporter that has not started.
func withExporter(t *testing.T, rules string, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		defer regexp2.StopTimeoutClock()
		f := &fixture{t: t, state: State{Serving: true}}
		f.Exporter = New(Config{
			Listen: address, RulesPath: filepath.Join(t.TempDir(), "rules.yml"), Network: memnet.New().AddHost(netip.MustParseAddr("10.0.0.1")).Start(),
			Log: slog.New(slog.NewTextHandler(&f.log, nil)), Activity: activity.New(), Follow: func() {}, State: func(context.Context) State { return f.state },
		})
		f.write(rules)
		test(f)
	})
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) write(rules string) { f.must(os.WriteFile(f.cfg.RulesPath, []byte(rules), 0o600)) }

// start returns between two attempts to open the port.
func (f *fixture) start() {
	go f.Run(f.t.Context())
	time.Sleep(2*retryInterval + retryInterval/2)
}

// get returns the body of a response, or the error. prefix is the URL up to the host.
func (f *fixture) get(prefix string) string {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return f.cfg.Network.Dial(ctx, addr) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: f.secure, DisableKeepAlives: true}}
	resp, err := client.Get(prefix + address + "/any/path")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return fmt.Sprint(string(body), err)
}

func (f *fixture) want(got string, parts ...string) {
	f.t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			f.t.Errorf("%q is missing from:\n%s", part, got)
		}
	}
}

func (f *fixture) wantNo(got string, parts ...string) {
	f.t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			f.t.Errorf("%q is in:\n%s", part, got)
		}
	}
}

func (f *fixture) problemText() string { return strings.Join(f.Problems(), "\n") }

func TestBusyPortIsReportedOnceAndRetried(t *testing.T) {
	withExporter(t, stateRule, func(f *fixture) {
		jvm, err := f.cfg.Network.Listen(address)
		f.must(err)
		f.start()
		f.want(f.problemText(), "is not serving", "free the port")
		if strings.Count(f.log.String(), "is not serving") != 1 {
			f.t.Errorf("want one warning in:\n%s", &f.log)
		}
		f.must(jvm.Close())
		time.Sleep(retryInterval)
		f.want(f.get("http://"), "\nstate 3\n", "jmx_scrape_error 0")
		f.wantNo(f.problemText(), "port")
	})
}

func TestPortIsNeverMoreOpenThanItsFile(t *testing.T) {
	withExporter(t, "httpServer: {authentication: {plugin: {class: X}}}", func(f *fixture) {
		f.start()
		f.want(f.problemText(), "plugin is not supported")
		f.want(f.get("http://"), "refused")

		f.write(stateRule) // the first half of the next file
		time.Sleep(retryInterval)
		f.want(f.get("http://"), "refused")

		f.write(stateRule + "httpServer: {authentication: {basic: {username: u, password: p}}}")
		time.Sleep(2 * retryInterval)
		f.want(f.get("http://u:p@"), "state 3")
		f.write(stateRule)
		f.want(f.get("http://u:p@"), "state 3")
		f.want(f.problemText(), "restart the node")
		f.wantNo(f.get("http://")+f.get("http://u:wrong@"), "state 3")
	})
}

func TestMutualTLS(t *testing.T) {
	withExporter(t, "", func(f *fixture) {
		public, private, err := ed25519.GenerateKey(nil)
		f.must(err)
		template := &x509.Certificate{DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		f.must(err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		f.must(err)
		store := filepath.Join(f.t.TempDir(), "store.pem")
		f.write(stateRule + fmt.Sprintf("httpServer: {ssl: {mutualTLS: true, keyStore: {filename: %q}, trustStore: {filename: %[1]q}}}", store))
		f.start()
		f.want(f.get("http://"), "refused") // the store is missing

		text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		f.must(os.WriteFile(store, text, 0o600))
		time.Sleep(retryInterval)
		f.secure = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node"}
		f.secure.RootCAs.AppendCertsFromPEM(text)
		f.wantNo(f.get("http://")+f.get("https://"), "state 3")
		f.secure.Certificates = []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: private}}
		f.want(f.get("https://"), "state 3")
		time.Sleep(time.Second) // the server lingers on the plaintext connection
	})
}

func TestReloadReportsWhatItCannotApply(t *testing.T) {
	withExporter(t, stateRule, func(f *fixture) {
		f.start()
		f.write("rules: [")
		f.want(f.get("http://"), "state 3")
		f.want(f.problemText(), "previous rules stay in use")
		f.write("openTelemetry: {}\nrules: [{pattern: BrokerState, name: renamed}, {pattern: LeaderCount, name: $1}]")
		f.want(f.get("http://"), "renamed 3", "jmx_scrape_error 1")
		f.want(f.problemText(), "openTelemetry", "rule 2")
		f.write(stateRule)
		f.want(f.get("http://"), "state 3")
		f.wantNo(f.problemText(), "port")
	})
}

func TestOnlyMeasuredValuesAreServed(t *testing.T) {
	withExporter(t, "", func(f *fixture) {
		f.cfg.RequestVersions = true
		f.state.Replicas = []activity.Replica{{Topic: "broken", Failed: true}, {Topic: "orders", Open: true, Following: true, Lag: 9}}
		fetch := activity.Request{API: activity.FetchFollower, Version: 7}
		fetch.Times[activity.Local] = time.Millisecond
		fetch.Times[activity.Remote] = time.Second
		f.cfg.Activity.Completed(fetch)
		f.start()
		got := f.get("http://")
		f.want(got, `{name="OfflineReplicaCount"} 1`, `{clientId="Replica",name="MaxLag"} 9`, `request="InitProducerId"`,
			`_99thPercentile{name="TotalTimeMs",request="Fetch"} 1001`, `_Count{name="RequestsPerSec",request="FetchFollower",version="7"} 1`)
		f.wantNo(got, "broken", "NumGroups", `name="ResponseSendTimeMs",request="FetchFollower"`)

		f.state = State{Starting: true}
		got = f.get("http://")
		f.want(got, `{name="BrokerState"} 1`)
		f.wantNo(got, "UnderReplicatedPartitions")
	})
}
