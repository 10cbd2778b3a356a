package zkcompat_test

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// fields records the type of each leaf of a JSON value in out, by path.
func fields(path string, v any, out map[string]string) {
	switch v := v.(type) {
	case map[string]any:
		for name, below := range v {
			if name != "" && (name[0] == '/' || name[0] >= '0' && name[0] <= '9') {
				name = "*" // a path or a session
			}
			fields(path+"/"+name, below, out)
		}
	case []any:
		for _, below := range v {
			fields(path+"/-", below, out)
		}
	case float64:
		out[path] = "number"
	case string:
		out[path] = "text"
	case bool:
		out[path] = "bool"
	case nil:
		out[path] = "null"
	}
}

// testdata holds the AdminServer responses of ZooKeeper 3.9.5 with one client that watches its own
// ephemeral znode. Ours have the same fields and types, except those listed in missing.
func TestAdminCommands(t *testing.T) {
	var real map[string]map[string]any
	data, err := os.ReadFile("testdata/admincommands.json")
	if err == nil {
		err = json.Unmarshal(data, &real)
	}
	if err != nil {
		t.Fatal(err)
	}
	s, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	c.must(jute.OpCreate, createReq("/word", []byte("x"), jute.FlagEphemeral))
	c.must(jute.OpGetData, &jute.PathWatch{Path: "/word", Watch: true})
	missing := map[string][]string{
		"server_stats":  {"data_dir_size", "log_dir_size", "fsync_threshold_exceed_count", "provider_null", "uptime", "auth_failed_count", "non_mtlsremote_conn_count", "non_mtlslocal_conn_count"},
		"connections":   {"interest_ops", "last_cxid"}, // the last one after a reset
		"configuration": {"client_port_listen_backlog"},
		"dump":          {"-"}, // when sessions expire: only the leader knows
	}
	missing["stats"] = append(missing["server_stats"], missing["connections"]...)
	for name, answer := range real {
		s.Command(t.Context(), name, func(ours map[string]any) { data, err = json.Marshal(ours) })
		if err != nil {
			t.Fatal(err)
		}
		var ours map[string]any
		if err := json.Unmarshal(data, &ours); err != nil {
			t.Fatal(err)
		}
		want, got := map[string]string{}, map[string]string{}
		fields("", answer, want)
		fields("", ours, got)
		for path, kind := range got {
			if want[path] != kind {
				t.Errorf("%s: %s is %s, at ZooKeeper %q", name, path, kind, want[path])
			}
		}
		for path := range want {
			last := path[strings.LastIndex(path, "/")+1:]
			if _, ok := got[path]; !ok && !slices.Contains(missing[name], last) && name != "monitor" && name != "environment" {
				t.Errorf("%s: %s is missing", name, path)
			}
		}
	}
}

// At most two large dumps run at once across the client and admin ports. Small commands do not wait.
func TestConcurrentDumpsAreLimited(t *testing.T) {
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Words = []string{"*"} })
	session(t, addr)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, word := range []string{"dump", "wchc", "wchp"} {
		third := dialRaw(t, addr)
		answered := func(within time.Duration) bool {
			_ = third.nc.SetReadDeadline(time.Now().Add(within))
			n, _ := third.nc.Read(make([]byte, 1))
			return n > 0
		}
		s.Command(t.Context(), word, func(map[string]any) {
			s.Command(t.Context(), word, func(map[string]any) {
				s.Command(gone, word, func(map[string]any) { t.Errorf("a third concurrent %s was served", word) })
				_, _ = third.nc.Write([]byte(word))
				if sendWord(t, addr, "ruok") != "imok" || answered(20*time.Millisecond) {
					t.Errorf("ruok was blocked, or a third concurrent %s was not", word)
				}
			})
		})
		if !answered(time.Minute) {
			t.Errorf("%s was never answered", word)
		}
	}
}
