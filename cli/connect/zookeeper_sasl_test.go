package connect

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/digestmd5"
)

// The client's DIGEST-MD5 response is checked with the server implementation, which is itself tested
// against responses of ZooKeeper's Java client.
func TestDigestResponse(t *testing.T) {
	for user, password := range map[string]string{"alice": "in wonderland", `a"l\ice`: `"\`, "bjö": "jürgen", "日本": "日本"} {
		response, proof := digestResponse(string(digestmd5.Challenge("once")), user, password, "mine")
		who, reply, err := digestmd5.Verify([]byte(response), "once", func(string) (string, bool) { return password, true })
		if err != nil || who != user || string(reply) != "rspauth="+proof {
			t.Errorf("%s: %s, %v: %s, want %s", user, who, err, reply, proof)
		}
		if _, _, err := digestmd5.Verify([]byte(response), "once", func(string) (string, bool) { return password + "x", true }); err == nil {
			t.Errorf("%s: a wrong password was accepted", user)
		}
	}
}
