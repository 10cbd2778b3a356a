package zkcompat_test

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// sendWord sends a four-letter word and returns the response.
func sendWord(t testing.TB, addr, word string) string {
	t.Helper()
	c := dialRaw(t, addr)
	if _, err := c.nc.Write([]byte(word)); err != nil {
		t.Fatal(err)
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(time.Minute))
	answer, err := io.ReadAll(c.nc)
	if err != nil {
		t.Fatalf("%s: %v", word, err)
	}
	return string(answer)
}

var (
	anyNumber = regexp.MustCompile(`0x[0-9a-f]+|-?[0-9]+(\.[0-9]+)?`)
	lineName  = regexp.MustCompile(`(?m)^[^=\t:]+`)
)

// compareWords compares four-letter words with ZooKeeper's, ignoring numbers. For key-value output
// it compares only the keys.
func compareWords(w *lockstep) {
	p := w.open()
	defer w.close(p)
	w.call(p, jute.OpCreate, createReq("/word", nil, 1))
	w.call(p, jute.OpGetData, &jute.PathWatch{Path: "/word", Watch: true})
	for _, word := range []string{"ruok", "isro", "srvr", "stat", "cons", "wchs", "wchc", "wchp", "crst", "srst"} {
		var texts [2][]string
		for i, addr := range []string{w.realAddr, w.oursAddr} {
			for line := range strings.Lines(sendWord(w.t, addr, word)) {
				if strings.HasPrefix(line, "Zookeeper version") {
					line = "version\n"
				}
				texts[i] = append(texts[i], anyNumber.ReplaceAllString(line, "N"))
			}
			if slices.Contains([]string{"cons", "wchc", "wchp"}, word) { // connections, sessions and paths come in any order
				slices.Sort(texts[i])
			}
			texts[i] = slices.Compact(texts[i])
		}
		if !slices.Equal(texts[0], texts[1]) {
			w.t.Errorf("%s: real\n%s\nours\n%s", word, texts[0], texts[1])
		}
	}
	for word, needed := range map[string][]string{
		"mntr": {"zk_version", "zk_server_state", "zk_avg_latency", "zk_max_latency", "zk_min_latency", "zk_packets_received", "zk_packets_sent", "zk_num_alive_connections",
			"zk_outstanding_requests", "zk_znode_count", "zk_watch_count", "zk_ephemerals_count", "zk_approximate_data_size"},
		"conf": {"clientPort", "tickTime", "minSessionTimeout", "maxSessionTimeout", "serverId"},
		"envi": {"Environment", "zookeeper.version", "host.name", "os.name"},
	} {
		real, ours := lineName.FindAllString(sendWord(w.t, w.realAddr, word), -1), lineName.FindAllString(sendWord(w.t, w.oursAddr, word), -1)
		for _, name := range ours {
			if !slices.Contains(real, name) {
				w.t.Errorf("%s: ZooKeeper has no %q", word, name)
			}
		}
		for _, name := range needed {
			if !slices.Contains(ours, name) {
				w.t.Errorf("%s: %q is missing", word, name)
			}
		}
	}
	if dump := sendWord(w.t, w.oursAddr, "dump"); !strings.Contains(dump, "Sessions with Ephemerals (4):\n0x") || !strings.Contains(dump, "\t/brokers/ids/1\n") || !strings.Contains(dump, "\t/word\n") {
		w.t.Errorf("dump: %s", dump)
	}
}

func TestFourLetterWordWhitelist(t *testing.T) {
	f := newFakeLog(t, 1)
	_, usual := serve(t, f.backend(t), nil)
	_, few := serve(t, f.backend(t), func(c *zkcompat.Config) { c.Words = []string{"ruok"} })
	_, all := serve(t, f.backend(t), func(c *zkcompat.Config) { c.Words = []string{"*"} })
	for addr, allowed := range map[string]map[string]bool{
		usual: {"ruok": true, "mntr": true, "dump": true, "wchs": true, "srvr": true, "wchc": false, "wchp": false},
		few:   {"ruok": true, "mntr": false, "dump": false, "srvr": true, "dirs": false},
		all:   {"wchc": true, "wchp": true, "mntr": true},
	} {
		for word, want := range allowed {
			if got := sendWord(t, addr, word); (got == word+" is not executed because it is not in the whitelist.\n") == want {
				t.Errorf("%s: %q, allowed: %v", word, got, want)
			}
		}
	}
}

// crst resets the counters of cons, and srst those of srvr.
func TestStatisticsReset(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	for range 5 {
		c.must(jute.OpExists, &jute.PathWatch{Path: "/"})
	}
	if got := sendWord(t, addr, "cons"); !strings.Contains(got, "recved=5,sent=5") || !strings.Contains(got, "lop=EXIS") {
		t.Errorf("%s", got)
	}
	sendWord(t, addr, "crst")
	if got := sendWord(t, addr, "cons"); strings.Contains(got, "recved=5") || !strings.Contains(got, ",sid=0x") {
		t.Errorf("%s", got)
	}
	if got := sendWord(t, addr, "srvr"); !strings.Contains(got, "Received: 5\n") {
		t.Errorf("%s", got)
	}
	sendWord(t, addr, "srst")
	if got := sendWord(t, addr, "srvr"); !strings.Contains(got, "Received: 0\n") {
		t.Errorf("%s", got)
	}
}

// Four-letter words expose other clients' groups, sessions and addresses, so they require the same
// permissions as on the admin port.
func TestFourLetterWordPermissions(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, func(c *zkcompat.Config) { c.Words = []string{"*"} })
	steps := []struct {
		permission acl.Need
		opens      string
	}{{group(acl.Read), "ruok isro srvr mntr"}, {onCluster(acl.Describe), "conf cons dump envi stat wchc wchp wchs"}, {onCluster(acl.Alter), "crst srst"}}
	for has, granted := range steps {
		g.grant(granted.permission)
		for needs, step := range steps {
			for word := range strings.FieldsSeq(step.opens) {
				if got := sendWord(t, g.closed, word); strings.Contains(got, "is not executed") != (has < needs) {
					t.Errorf("%s with %v: %q", word, granted.permission, got)
				}
			}
		}
	}
}
