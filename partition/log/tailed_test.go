package log

import (
	"runtime"
	"testing"
	"weak"
)

func TestSentWrappersAreAdmittedOnlyShortlyAfterAFetch(t *testing.T) {
	tailed, other := new(Log), new(Log)
	wantEqual(t, "before a fetch", tailed.AdmitSentWrapper(1), false)
	for range 2 {
		tailed.ExpectSentWrappers()
		wantEqual(t, "another log", other.AdmitSentWrapper(1), false)
		wantEqual(t, "most of the allowance", tailed.AdmitSentWrapper(sentWrapperAllowance-1), true)
		wantEqual(t, "its last byte", tailed.AdmitSentWrapper(1), true)
		wantEqual(t, "beyond it", tailed.AdmitSentWrapper(1), false)
	}
}

func TestAllowanceEndsWithItsLog(t *testing.T) {
	l := new(Log)
	l.ExpectSentWrappers()
	key := weak.Make(l)
	for range 1000 {
		runtime.GC()
		runtime.Gosched()
		if _, ok := allowances.Load(key); !ok {
			return
		}
	}
	t.Error("the allowance of a collected log remains")
}
