package firstgc

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

const usualPercent = 120

func percent() uint64 {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// start repeats the initialization of the package with a value of GOGC.
func start(t *testing.T, gogc string) {
	Restore()
	runtime.GC() // no collection is then due during the test
	t.Setenv("GOGC", gogc)
	before := debug.SetGCPercent(usualPercent)
	restore = postpone()
	t.Cleanup(func() {
		Restore()
		debug.SetGCPercent(before)
	})
}

func wantPercent(t *testing.T, want uint64) {
	t.Helper()
	if got := percent(); got != want {
		t.Fatalf("GOGC is %d, want %d", got, want)
	}
}

func TestFirstCollectionRestoresTheSetting(t *testing.T) {
	start(t, "")
	wantPercent(t, raisedPercent)
	runtime.GC()
	for deadline := time.Now().Add(time.Minute); percent() == raisedPercent && time.Now().Before(deadline); {
		runtime.Gosched()
	}
	wantPercent(t, usualPercent)
}

func TestUsersSettingIsKept(t *testing.T) {
	start(t, "120")
	wantPercent(t, usualPercent)
}

func TestLaterSettingIsKept(t *testing.T) {
	start(t, "")
	Restore()
	wantPercent(t, usualPercent)
	debug.SetGCPercent(200)
	restore() // as the first collection does
	wantPercent(t, 200)
}
