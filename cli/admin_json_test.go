package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The responses are those of version 0.10.0. Scripts read the output, so its names, order and omissions must stay.
func TestJSONOutputOfAdminResponses(t *testing.T) {
	const checkup = `{"brokers":3,"topics":1,"metadataWrite":"committed","found":[{"mood":"note","where":"Racks","what":"Text."}]}`
	const history = `{"group":"g","generation":2,"rebalances":[]}`
	for _, c := range []struct{ command, response, want string }{
		{"cluster init", `{"clusterId":"c","config":"f","join":"h:1","token":"t","unready":"u"}`,
			`{"clusterId":"c","unready":"u","join":"h:1","token":"t","config":"f"}`},
		{"cluster init", `{"clusterId":"c","config":"","join":"","token":""}`, `{"clusterId":"c","config":""}`},
		{"cluster token", `{"config":"f","join":"h:1","token":"t"}`, `{"join":"h:1","token":"t","config":"f"}`},
		{"cluster token", `{"config":"","join":"h:1","token":""}`, `{"join":"h:1","config":""}`},
		{"cluster certify", `{"away":[]}`, `{"away":[]}`},
		{"cluster doctor", checkup, checkup},
		{"cluster doctor", `{"brokers":0,"topics":0,"found":[]}`, `{"brokers":0,"topics":0,"found":[]}`},
		{"group explain g --no-lag", history, history},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, c.response) }))
		printed := mustRun(t, "", append(strings.Fields(c.command), "-o", "json", "--admin", node.Listener.Addr().String())...)
		node.Close()
		var got bytes.Buffer
		if err := json.Compact(&got, []byte(printed)); err != nil || got.String() != c.want {
			t.Errorf("%s: got %s (%v), want %s", c.command, printed, err, c.want)
		}
	}
}
