package delegation

import (
	"encoding/hex"
	"reflect"
	"testing"
)

// Token znodes match the format of Kafka 3.9's DelegationTokenManagerZk. Version 1 is readable too.
func TestZnodes(t *testing.T) {
	full := Token{ID: "abc", Owner: "User:ann", Requester: "User:CN=a b,O=c", Renewers: []string{"User:bob"}, Issued: 1, Ends: 3, Expires: 2}
	const text = `{"version":3,"owner":"User%3Aann","tokenRequester":"User%3ACN%3Da%20b%2CO%3Dc","renewers":["User%3Abob"],"issueTimestamp":1,"maxTimestamp":3,"expiryTimestamp":2,"tokenId":"abc"}`
	if got := string(full.Encode()); got != text {
		t.Error(got)
	}
	old := Token{ID: "abc", Owner: "User:ann", Requester: "User:ann", Renewers: []string{}, Issued: 1, Ends: 3, Expires: 2}
	for data, want := range map[string]Token{text: full, `{"version":1,"owner":"User%3Aann","renewers":[],"issueTimestamp":1,"maxTimestamp":3,"expiryTimestamp":2,"tokenId":"abc"}`: old} {
		if got, err := Decode([]byte(data)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
	for _, bad := range []string{"", "{", `{"tokenId":"abc"}`, `{"owner":"%"}`, `{"owner":"User%3Aann","renewers":[""]}`} {
		if got, err := Decode([]byte(bad)); err == nil {
			t.Errorf("%s: %+v", bad, got)
		}
	}
	// The expected HMAC is the output of `openssl dgst -sha512 -hmac key` for "id".
	const wantHMAC = "69203b2245b207c62f779403ea4167aa94ce5b14ad595376f89c7d4b5286bc444dafb56dcdbca6dba750b37510f39f0876e1ec96c0644b983642c179f758858c"
	if got := hex.EncodeToString(Proof("key", "id")); got != wantHMAC {
		t.Error(got)
	}
}
