package task

import "testing"

type countingResumer struct{ resumed, woken int }

func (r *countingResumer) Resume() { r.resumed++ }
func (r *countingResumer) Wake()   { r.woken++ }

func TestLaterResumesAFewRequestsOnceAndWakesTheOthers(t *testing.T) {
	var later Later
	all := make([]countingResumer, maxLater+1)
	for i := range all {
		later.Add(&all[i])
		later.Add(&all[0])
	}
	later.Run()
	later.Run()
	for i, got := range all {
		want := countingResumer{resumed: 1}
		if i == maxLater {
			want = countingResumer{woken: 1}
		}
		if got != want {
			t.Errorf("request %d: %+v, want %+v", i, got, want)
		}
	}

	var r countingResumer
	(*Later)(nil).Add(&r)
	if r != (countingResumer{woken: 1}) {
		t.Errorf("without a Later: %+v", r)
	}
}
