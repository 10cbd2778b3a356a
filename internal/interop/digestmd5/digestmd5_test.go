package digestmd5

import (
	"errors"
	"strings"
	"testing"
)

// Responses captured from ZooKeeper 3.9.5's client, for ASCII, ISO 8859-1 and other Unicode passwords.
const (
	toAlice = `charset=utf-8,username="alice",realm="zk-sasl-md5",nonce="rDiTBKGOmx7JoxaOo6cRU6ekfKPzJAWc1xh4mvJ4",nc=00000001,cnonce="+vENK5hZU2xQi5kde3dAnkDv56TR36O22+3P0XiC",digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,response=30083a43fee4b1d6cb1e5b057e95fa63,qop=auth,authzid="alice"`
	toBjö1  = `charset=utf-8,username="bjö",realm="zk-sasl-md5",nonce="4BQNWazQuPhuvE+J3aUrteO3aFNWURVJhN8O94ma",nc=00000001,cnonce="KgwZYuYJzsvhFidN1rsqjshrfR8J5akePuvdGQYo",digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,response=ae2a899dc99f5025f3fe45eaebaac18d,qop=auth,authzid="bjö"`
	toBjö2  = `charset=utf-8,username="bjö",realm="zk-sasl-md5",nonce="0RIrLqJo/13S4VJEcXoVYzJ6HNFxXV9vVaJ+A29Z",nc=00000001,cnonce="b8VCVu3Ajd5yAHmBNB1mpw0POsUid5RKpdQQE/p9",digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,response=67de2ce9a5be7caa052ef790120c4524,qop=auth,authzid="bjö"`
)

func nonceOf(response string) string {
	_, rest, _ := strings.Cut(response, `,nonce="`)
	nonce, _, _ := strings.Cut(rest, `"`)
	return nonce
}

func withPassword(password string) func(string) (string, bool) {
	return func(user string) (string, bool) { return password, user != "nobody" }
}

func TestZooKeeperClientResponses(t *testing.T) {
	for _, c := range []struct{ response, password, user, proof string }{
		{toAlice, "in wonderland", "alice", "rspauth=f723321966c1453f009a78455f4dc87f"},
		{toBjö1, "jürgen", "bjö", ""},
		{toBjö2, "日本", "bjö", ""},
	} {
		user, proof, err := Verify([]byte(c.response), nonceOf(c.response), withPassword(c.password))
		if err != nil || user != c.user || c.proof != "" && string(proof) != c.proof {
			t.Errorf("%q %s %v", user, proof, err)
		}
		_, proof, err = Verify([]byte(c.response), nonceOf(c.response), withPassword("wrong"))
		if !errors.Is(err, ErrPassword) || proof != nil {
			t.Errorf("a wrong password: %s %v", proof, err)
		}
	}
}

func TestAlteredResponsesAreRejected(t *testing.T) {
	for _, change := range [][2]string{
		{"nonce", "once"}, {`nonce="r`, `nonce="s`}, {"nc=00000001", "nc=00000002"}, {`authzid="alice"`, `authzid="admin"`}, {"qop=auth", "qop=auth-conf"},
		{"response=3", "response=4"}, {"response=30083a43fee4b1d6cb1e5b057e95fa63,", ""}, {"zookeeper/zk", "kafka/zk"}, {`realm="zk`, `realm="kz`}, {`username="alice"`, `username="nobody"`},
		{`"alice"`, `"alice`}, {"charset=utf-8", "charset"}, {"charset", "username"}, {"utf-8", "\xff"}, {toAlice, ""}, {toAlice, `a="\`},
	} {
		r := strings.Replace(toAlice, change[0], change[1], 1)
		if r == toAlice {
			t.Fatalf("%q is not there", change[0])
		}
		if _, proof, err := Verify([]byte(r), nonceOf(toAlice), withPassword("in wonderland")); err == nil || proof != nil {
			t.Errorf("%s in place of %s was accepted", change[1], change[0])
		}
	}
}

func TestMalformedResponseIsReportedAsSuch(t *testing.T) {
	for _, suffix := range []string{",flag", `,other="unterminated`, ",nc=00000001"} {
		_, proof, err := Verify([]byte(toAlice+suffix), nonceOf(toAlice), withPassword("in wonderland"))
		if err == nil || !strings.HasPrefix(err.Error(), "malformed") || proof != nil {
			t.Errorf("%s: %s %v", suffix, proof, err)
		}
	}
}

// Errors go to the log, and a client of another mechanism sends its password.
func TestErrorsRepeatNoPassword(t *testing.T) {
	for _, r := range []string{"\x00alice\x00secret", "\x00alice\x00secret=\"1"} {
		if _, _, err := Verify([]byte(r), "n", withPassword("secret")); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", r, err)
		}
	}
}

func FuzzVerify(f *testing.F) {
	f.Add([]byte(toAlice))
	f.Add([]byte(`username="a\"b" , nc = 1`))
	f.Fuzz(func(t *testing.T, response []byte) {
		if _, proof, err := Verify(response, "", withPassword("secret")); err == nil || proof != nil {
			t.Errorf("%q was accepted", response)
		}
	})
}

// A map lookup gives an unknown user the empty password, for which anyone can compute the response.
func TestUnknownUserIsRejectedDespiteAMatchingResponse(t *testing.T) {
	unknown := func(string) (string, bool) { return "in wonderland", false }
	_, proof, err := Verify([]byte(toAlice), nonceOf(toAlice), unknown)
	if !errors.Is(err, ErrPassword) || proof != nil {
		t.Errorf("%s %v", proof, err)
	}
}

// RFC 2831 makes qop and authzid optional, and hashes a password as ISO 8859-1 up to U+00FF.
func TestMinimalResponse(t *testing.T) {
	const response = `username="ann",realm="zk-sasl-md5",nonce="n",nc=00000001,cnonce="c",digest-uri="zookeeper/zk-sasl-md5",response=d175655ee166b413658e59312206681d`
	user, _, err := Verify([]byte(response), "n", withPassword("ÿ"))
	if user != "ann" || err != nil {
		t.Errorf("%q %v", user, err)
	}
}
