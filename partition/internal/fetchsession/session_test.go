package fetchsession

import (
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
)

// Each case follows a full fetch that broker 2 sent at time 10, in its broker epoch 5.
func TestFindServesOnlyTheNewestFetch(t *testing.T) {
	const full, incremental, sessionless = peerwire.InitialEpoch, 1, peerwire.NoSession
	tests := []struct {
		name         string
		sessionEpoch int32
		brokerEpoch  id.BrokerEpoch
		sent         time.Duration
		directory    int
		otherID      bool

		wantErr       error
		wantSame      bool // it gets the session of the first fetch
		wantOvertakes bool // the first fetch is no longer the newest
	}{
		{name: "later fetch", sessionEpoch: incremental, brokerEpoch: 5, sent: 11, wantSame: true, wantOvertakes: true},
		{name: "repeated fetch", sessionEpoch: incremental, brokerEpoch: 5, sent: 10, wantErr: ErrSuperseded},
		{name: "earlier fetch", sessionEpoch: incremental, brokerEpoch: 5, sent: 9, wantErr: ErrSuperseded},
		{name: "earlier process", sessionEpoch: incremental, brokerEpoch: 4, sent: 11, wantErr: ErrSuperseded},
		{name: "later process", sessionEpoch: incremental, brokerEpoch: 6, sent: 9, wantErr: errNoSession},
		{name: "other session", sessionEpoch: incremental, brokerEpoch: 5, sent: 11, otherID: true, wantErr: errNoSession},
		{name: "other directory", sessionEpoch: incremental, brokerEpoch: 5, sent: 11, directory: 1, wantErr: errNoSession},
		{name: "later full fetch", sessionEpoch: full, brokerEpoch: 5, sent: 11, wantOvertakes: true},
		{name: "earlier full fetch", sessionEpoch: full, brokerEpoch: 5, sent: 9, wantErr: ErrSuperseded},
		{name: "full fetch of an earlier process", sessionEpoch: full, brokerEpoch: 4, sent: 11, wantErr: ErrSuperseded},
		{name: "full fetch of a later process", sessionEpoch: full, brokerEpoch: 6, sent: 9, wantOvertakes: true},
		{name: "full fetch of another directory", sessionEpoch: full, brokerEpoch: 5, sent: 9, directory: 1},
		{name: "fetch without a session", sessionEpoch: sessionless, brokerEpoch: 5, sent: 9},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			c := NewCache(nil, nil)
			first, err := c.find(lease.Member{Broker: 2, Epoch: 5}, &peerwire.Request{SessionEpoch: full}, 10)
			if err != nil {
				t.Fatal(err)
			}
			first.add(&item{})
			req := &peerwire.Request{SessionEpoch: tc.sessionEpoch, SessionID: first.id, Directory: tc.directory}
			if tc.otherID {
				req.SessionID++
			}

			got, err := c.find(lease.Member{Broker: 2, Epoch: tc.brokerEpoch}, req, tc.sent)
			if !errors.Is(err, tc.wantErr) {
				t.Fatalf("error %v, want %v", err, tc.wantErr)
			}
			if overtaken := !c.newest(first, 10); overtaken != tc.wantOvertakes {
				t.Errorf("the first fetch was overtaken: %t", overtaken)
			}
			wantEnded := tc.wantOvertakes && !tc.wantSame
			if ended := len(first.items) == 0; ended != wantEnded {
				t.Errorf("the first session has ended: %t", ended)
			}
			if err != nil {
				return
			}
			if same := got == first; same != tc.wantSame {
				t.Errorf("it got the first session: %t", same)
			}
			if !c.newest(got, tc.sent) {
				t.Error("the fetch is not the newest of its session")
			}
		})
	}
}
