package journal

import (
	"path/filepath"
	"slices"
)

// runTable has the runs of a journal by partition directory. Journal.mu guards it.
//
// Invariant: a path has at most one run.
type runTable map[string][]*run

// find returns the run of the segment at a path in the partition directory dir, or nil.
func (t runTable) find(dir, path string) *run {
	for _, r := range t[dir] {
		if r.path == path {
			return r
		}
	}
	return nil
}

// at returns the run of a segment, or all runs of a partition directory.
func (t runTable) at(path string) []*run {
	if r := t.find(filepath.Dir(path), path); r != nil {
		return []*run{r}
	}
	return slices.Clone(t[path])
}

func (t runTable) all() (all []*run) {
	for _, runs := range t {
		all = append(all, runs...)
	}
	return all
}

func (t runTable) forget(r *run) {
	dir := filepath.Dir(r.path)
	t[dir] = slices.DeleteFunc(t[dir], func(o *run) bool { return o == r })
	if len(t[dir]) == 0 {
		delete(t, dir)
	}
}

// isForgotten reports whether the journal has dropped a run since the caller looked it up.
func (t runTable) isForgotten(r *run) bool {
	return t.find(filepath.Dir(r.path), r.path) != r
}
