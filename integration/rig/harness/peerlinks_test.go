package harness

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestBrokersAreIdentifiedByClientID(t *testing.T) {
	for clientID, want := range map[string]string{
		"0":                          "1",
		"broker-1-fetcher-0":         "2",
		"broker-2-txn-marker-sender": "3",
		"producer-1":                 "",
	} {
		request := kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, kmsg.NewPtrFetchRequest(), 7)
		got, err := identifyBroker(bytes.NewReader(request))
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", clientID, got, err, want)
		}
	}
}
