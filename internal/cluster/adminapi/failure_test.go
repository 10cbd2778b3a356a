package adminapi

import (
	"encoding/json"
	"testing"
)

func TestFailureCodes(t *testing.T) {
	for body, want := range map[string]FailureCode{
		`{"error":"reworded","code":"unavailable"}`:                              Unavailable,
		`{"error":"reworded","code":"already-initialized"}`:                      AlreadyInitialized,
		`{"error":"the cluster's controller is not available","code":"another"}`: "",
		`{"error":"no such mirror"}`:                                             "",
		// The responses of 0.11.0.
		`{"error":"the cluster's controller is not available: EOF"}`:   Unavailable,
		`{"error":"this data directory belongs to a cluster already"}`: AlreadyInitialized,
	} {
		var f Failure
		if err := json.Unmarshal([]byte(body), &f); err != nil {
			t.Fatal(err)
		}
		for _, code := range []FailureCode{Unavailable, AlreadyInitialized} {
			if got := f.Is(code); got != (code == want) {
				t.Errorf("%s is %s: %v", body, code, got)
			}
		}
	}
}

func TestOldReasonSubject(t *testing.T) {
	if got := OldReasonSubject("orders-0: open /data/orders-0: I/O error"); got != "orders-0" {
		t.Errorf("got %q", got)
	}
}
