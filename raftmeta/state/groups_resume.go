package state

// resumeGroups skips the generations that lost entries may have issued.
func (s *groupsOwner) resumeGroups(before *View, next counterBase) {
	before.Groups(func(old *Group) bool {
		if old.Generation > 0 {
			s.putGroupRow(old.advanceEpochs(next.epoch(old.Generation) - old.Generation))
		}
		return true
	})
}

// advanceEpochs returns a copy of g with its generation and all member epochs raised equally, to
// values that no client has seen.
func (g *Group) advanceEpochs(by int32) *Group {
	next := *g
	next.Generation += by
	next.Members = make([]*Member, len(g.Members))
	for i, old := range g.Members {
		m := *old
		if old.Consumer != nil {
			part := *old.Consumer
			m.Consumer, part.Epoch, part.Previous = &part, advanceEpoch(part.Epoch, by), advanceEpoch(part.Previous, by)
		}
		if old.Streams != nil {
			part := *old.Streams
			m.Streams, part.Epoch, part.Previous = &part, advanceEpoch(part.Epoch, by), advanceEpoch(part.Previous, by)
		}
		next.Members[i] = &m
	}
	return &next
}

func advanceEpoch(epoch, by int32) int32 {
	if epoch < 0 { // StaticLeft
		return epoch
	}
	return epoch + by
}
