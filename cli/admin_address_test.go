package cli

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

func TestAdminAcceptsURLs(t *testing.T) {
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "//") {
			fmt.Fprint(w, `{"clusterId":"abc","healthy":true}`)
		}
	})
	plain, secure := httptest.NewServer(node), httptest.NewTLSServer(node)
	defer plain.Close()
	defer secure.Close()
	ca, config := filepath.Join(t.TempDir(), "ca.pem"), filepath.Join(t.TempDir(), "client.properties")
	err := errors.Join(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600),
		os.WriteFile(config, []byte("security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location="+ca), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	hostPort := plain.Listener.Addr().String()
	for _, command := range []string{"init", "health", "doctor"} {
		for _, address := range []string{plain.URL, plain.URL + "/", "HTTP://" + hostPort, hostPort + "/", "user:password@" + hostPort + "/proxy"} {
			mustRun(t, "", "cluster", command, "-a", address)
		}
		mustRun(t, "", "cluster", command, "-a", secure.URL+"/", "--command-config", config)
		if r := run(t, "", "cluster", command, "-a", secure.URL); !strings.Contains(fmt.Sprint(r.failure), "ssl.truststore.location") {
			t.Errorf("%s with an untrusted certificate: %v", command, r.failure)
		}
		if r := run(t, "", "cluster", command, "-a", plain.URL, "--command-config", config); !strings.Contains(fmt.Sprint(r.failure), "requires TLS: use https://") {
			t.Errorf("%s with http:// and TLS: %v", command, r.failure)
		}
	}
	mustRun(t, "", "cluster", "doctor", "-a", "https://"+closedAddr(t)+"/,"+plain.URL)
	r := run(t, "", "cluster", "doctor", "-a", hostPort+",127.0.0.1:x")
	if r.failure != nil || !strings.Contains(r.err, `warning: --admin "127.0.0.1:x"`) {
		t.Errorf("with a malformed fallback: %+v", r)
	}
}

func TestSetAsideIgnoresAnAdminAddressThatItDoesNotNeed(t *testing.T) {
	path := t.TempDir()
	want := run(t, "", "data", "set-aside", path)
	got := run(t, "", "data", "set-aside", path, "--admin", "")
	if fmt.Sprint(got.failure) != fmt.Sprint(want.failure) {
		t.Errorf("got %v, want %v", got.failure, want.failure)
	}
}

func TestUnusableAdminIsRejectedAtOnce(t *testing.T) {
	closed := closedAddr(t)
	for value, cause := range map[string]string{
		"":                          "is empty",
		"http://":                   "has no host",
		"ftp://" + closed:           "unsupported scheme ftp",
		"http//" + closed:           "malformed scheme",
		"http://" + closed + "/ui":  "has a path",
		"http://u:secret@" + closed: "put credentials in --command-config",
		"127.0.0.1:99999":           "between 1 and 65535",
		"http://127.0.0.1:":         "between 1 and 65535",
		"127.0.0.1:x,8080":          "invalid port",
		"8080":                      "a port without a host",
	} {
		r := run(t, "", "cluster", "init", "--admin", value)
		text := fmt.Sprint(r.failure)
		explained := strings.Contains(text, cause) && strings.Contains(text, "use host:port") && !strings.Contains(text, "secret")
		if !errors.Is(r.failure, cmdline.ErrUsage) || !explained || strings.Contains(r.err, "waiting") {
			t.Errorf("%q: %+v: %s", value, r, text)
		}
	}
	t.Setenv("BARNABAS_ADMIN", "ftp://"+closed)
	if r := run(t, "", "cluster", "token"); !strings.Contains(fmt.Sprint(r.failure), "BARNABAS_ADMIN") {
		t.Errorf("the variable is not named: %v", r.failure)
	}
}
