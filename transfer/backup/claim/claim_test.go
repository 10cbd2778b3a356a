package claim

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var second = Claim{Generation: 2, ClusterID: "a", Owner: "x"}

// withClaim returns a store with the claim second, a point, and objects that only resemble claims.
func withClaim(t *testing.T, pointGeneration int64) *storetest.Memory {
	s := storetest.New()
	must(t, Create(t.Context(), s, second))
	point := &format.Point{Round: format.Round{Generation: pointGeneration}, ClusterID: "of the point"}
	must(t, format.WritePoint(t.Context(), s, point))
	for _, key := range []string{"generations/03", "generations/99999999999999999999", "generations/notes"} {
		must(t, s.Put(t.Context(), key, nil))
	}
	return s
}

func TestOwnerOfALostClaimIsInferred(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt bool
		head    format.Head
		point   int64
		want    Claim
	}{
		"intact":                  {false, format.Head{}, 2, second},
		"from the head":           {true, format.Head{Generation: 2, ClusterID: "of the head"}, 2, Claim{Generation: 2, ClusterID: "of the head"}},
		"missing, from the head":  {false, format.Head{Generation: 3, ClusterID: "of the head"}, 2, Claim{Generation: 3, ClusterID: "of the head"}},
		"from the point":          {true, format.Head{Generation: 1, ClusterID: "of the head"}, 2, Claim{Generation: 2, ClusterID: "of the point"}},
		"not from an older point": {true, format.Head{}, 1, Claim{Generation: 2}},
	} {
		for n, failed := 0, true; failed; n++ {
			s := withClaim(t, c.point)
			if c.corrupt {
				s.Corrupt("generations/2")
			}
			hook, request := storetest.FailNth(n)
			s.Before(hook)
			got, err := Latest(t.Context(), s, c.head)
			failed = request() != ""
			if errors.Is(err, store.ErrDenied) != failed || (!failed && got != c.want) {
				t.Errorf("%s, with a failure of %q: %+v, %v", name, request(), got, err)
			}
		}
	}
	if got, err := Latest(t.Context(), storetest.New(), format.Head{}); got != (Claim{}) || err != nil {
		t.Errorf("an unused prefix: %+v, %v", got, err)
	}
}

func TestClaimIsComparedWithTheStoredOne(t *testing.T) {
	s := withClaim(t, 2)
	for _, c := range []struct {
		claim      Claim
		same, held bool
	}{
		{second, true, true},
		{Claim{Generation: 2, ClusterID: "a", Owner: "y"}, false, true},
		{Claim{Generation: 2, ClusterID: "b"}, false, false},
		{Claim{Generation: 1, ClusterID: "a"}, false, false},
	} {
		held, err := WasHeld(t.Context(), s, c.claim)
		must(t, err)
		err = Check(t.Context(), s, c.claim)
		if differs := err != nil && strings.Contains(err.Error(), "different object stores"); differs == c.same || held != c.held {
			t.Errorf("%+v: held %t, error %v", c, held, err)
		}
	}
	s.Before(storetest.Fail(store.ErrTimeout))
	if err := Check(t.Context(), s, second); !errors.Is(err, store.ErrTimeout) {
		t.Errorf("in an outage: %v", err)
	}
}

func TestOutageIsNoUnansweredChallenge(t *testing.T) {
	s := storetest.New()
	want := Challenge{Generation: 1, Nonce: "n", Answered: true}
	must(t, WriteChallenge(t.Context(), s, want))
	if got, err := ReadChallenge(t.Context(), s); got != want || err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	s.Corrupt(ChallengeKey)
	if got, err := ReadChallenge(t.Context(), s); got != (Challenge{}) || err != nil {
		t.Errorf("a corrupt challenge: %+v, %v", got, err)
	}
	s.Before(storetest.Fail(store.ErrTimeout))
	if _, err := ReadChallenge(t.Context(), s); !errors.Is(err, store.ErrTimeout) {
		t.Errorf("in an outage: %v", err)
	}
}
