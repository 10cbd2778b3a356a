package journal

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// arbitraryAdvisor ignores the question. Journal.mu guards it.
type arbitraryAdvisor struct{ *rand.Rand }

func (a arbitraryAdvisor) cachesLocked(int, int64, int) bool   { return a.IntN(2) == 0 }
func (a arbitraryAdvisor) journalsLocked(int) bool             { return a.IntN(5) > 0 }
func (a arbitraryAdvisor) awaitsRationLocked(int64, bool) bool { return a.IntN(4) == 0 }
func (a arbitraryAdvisor) awaitsNextFrameLocked(int) bool      { return a.IntN(4) == 0 }
func (a arbitraryAdvisor) isFullLocked(int64) bool             { return a.IntN(8) == 0 }

// tuneArbitrarily returns a function that makes the answers for appends arbitrary, and changes what the
// tuner's other answers depend on.
func tuneArbitrarily(seed uint64) func(*disk) {
	random := rand.New(rand.NewPCG(seed, 2))
	return func(d *disk) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.advisor = arbitraryAdvisor{random}
		d.tuner.device.latency = time.Duration(random.Int64N(int64(2 * slowLatency)))
		d.tuner.sizes = Sizes{Due: random.Int64N(1 << 20), Limit: random.Int64N(1 << 20)}
		d.tuner.longest = random.Int64N(2 << 20)
	}
}

func TestPowerCutLosesNothingWhateverTheTunerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { cutPowerAtEveryStep(t, 4, tuneArbitrarily(1)) })
}

func TestConcurrentCommitsLoseNothingWhateverTheTunerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { commitConcurrently(t, tuneArbitrarily(2)) })
}
