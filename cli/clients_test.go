package cli

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func adminPortWith(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestClientCommands(t *testing.T) {
	const coverage = `"watchedSince":"2020-01-02T03:04:05Z","brokers":[{"id":2,"problem":"is down"}]`
	responses := map[string]string{
		"/v1/topics/clients?since=168h0m0s&topic=t&weakAcks=true": `"clients":[{"topic":"t","role":"producer","client":"a\n\u001b[2J","acks":"1"}]`,
		"/v1/topics/unused?since=2160h0m0s":                       `"unknown":[{"topic":"t","notes":["why"]}]`,
		"/v1/clients?legacy=true&since=30m0s":                     `"clients":[{"client":"c","needs":"ZooKeeper","oldFormats":["v0"]}]`,
	}
	admin := adminPortWith(t, func(w http.ResponseWriter, r *http.Request) {
		if body, ok := responses[r.URL.String()]; ok {
			fmt.Fprintf(w, "{%s,%s}", coverage, body)
		} else {
			http.NotFound(w, r)
		}
	})
	for args, want := range map[string]string{
		"topic clients t --weak-acks --since 7d":         `t producer a\n\x1b[2J - - - 1 v0`,
		"topic clients t --weak-acks --since 7d -o json": `"acks": "1"`,
		"topic unused":                         "t unknown why Topics have been watched since 2020-01-0",
		"cluster clients --legacy --since 30m": "ZooKeeper, format v0",
		"topic unused --since 90d":             "INCOMPLETE: Broker 2 is down",
		"topic unused --since 0d":              "use a period such as",
		"topic unused --since -1d":             "use a period such as",
		"cluster clients":                      "Older versions",
	} {
		var out bytes.Buffer
		cmd := New(Streams{Out: &out, Err: &out}, "")
		cmd.SetArgs(append(strings.Fields(args), "--admin", admin))
		err := cmd.ExecuteContext(t.Context())
		if got := strings.Join(strings.Fields(fmt.Sprint(&out, err)), " "); !strings.Contains(got, want) {
			t.Errorf("%s: no %q in %s", args, want, got)
		}
	}
}

func TestClientListerDoesNotWaitForAFrozenNode(t *testing.T) {
	frozen := adminPortWith(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = r.Body.Read(make([]byte, 64)) // only then does the server notice that the client has left
		<-r.Context().Done()
	})
	serving := adminPortWith(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"clients":[{"client":%q}]}`, r.Header.Get("Barnabas-Cluster"))
	})
	secured := adminPortWith(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error":"authentication required"}`, http.StatusUnauthorized)
	})
	list, err := ClientLister("")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := list(t.Context(), "c", []string{frozen, secured, serving}); err != nil || got.Clients[0].Client != "c" {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := list(t.Context(), "c", []string{secured, adminPortWith(t, http.NotFound)}); !strings.Contains(fmt.Sprint(err), "authentication") {
		t.Error(err)
	}
}

func TestOnlyAGivenClientFileFailsTheClientLister(t *testing.T) {
	t.Setenv("BARNABAS_CLIENT_SECURITY_PROTOCOL", "SASL_SSL")
	list, err := ClientLister("")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := list(t.Context(), "c", nil); !strings.Contains(fmt.Sprint(err), "BARNABAS_CLIENT_") {
		t.Error(err)
	}
	if _, err := ClientLister(t.TempDir() + "/missing"); err == nil {
		t.Error("a missing file is accepted")
	}
}
