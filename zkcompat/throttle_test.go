package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Only a group member that reads in a tight loop is throttled.
func TestSpinningReads(t *testing.T) {
	t.Parallel()
	f := newFakeLog(t, 1)
	s, addr := serve(t, f.backend(t), func(c *zkcompat.Config) { c.ReadRate, c.ReadBurst, c.Clock = 1, 97, &bootClock{at: time.Hour} })
	calm, spins, other := session(t, addr), session(t, addr), session(t, addr)
	f.group(t, other)
	calm.must(jute.OpCreate, createReq("/consumers/g/ids/calm", jvmRegistration("t"), jute.FlagEphemeral))
	spins.must(jute.OpCreate, createReq("/consumers/g/ids/spins", jvmRegistration("t"), jute.FlagEphemeral))
	for range 100 {
		other.must(jute.OpExists, &jute.PathWatch{Path: "/"})
		spins.must(jute.OpExists, &jute.PathWatch{Path: "/"})
	}
	calm.must(jute.OpExists, &jute.PathWatch{Path: "/"})
	// The server's clock is stopped, so all reads beyond the burst of 97 wait.
	st := s.Stats()
	t.Logf("%d reads were held for %s", st.Slowed, st.SlowedFor)
	if st.Slowed != 3 {
		t.Errorf("%d of 100 reads were throttled, want 3", st.Slowed)
	}
}
