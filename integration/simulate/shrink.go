package main

import "slices"

// shrink returns a shorter history for which breaks is still true. It first tries each episode
// alone, the last first, and then leaves out ever smaller runs of events. No single event can be
// removed from the result, as far as breaks can tell: the schedule of a run is not repeatable.
func shrink(h history, breaks func(history) bool) history {
	if episodes := h.episodes(); len(episodes) > 1 {
		for _, episode := range slices.Backward(episodes) {
			if alone := h.keeping(func(e event) bool { return e.Episode == episode[0].Episode }); breaks(alone) {
				h = alone
				break
			}
		}
	}
	for size := (len(h.Events) + 1) / 2; size > 0; size /= 2 {
		for i := 0; i < len(h.Events) && size < len(h.Events); {
			dropped := h.Events[i:min(i+size, len(h.Events))]
			if rest := h.keeping(func(e event) bool { return !slices.Contains(dropped, e) }); breaks(rest) {
				h = rest
			} else {
				i += size
			}
		}
	}
	return h
}
