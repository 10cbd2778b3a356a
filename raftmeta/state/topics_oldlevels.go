package state

// This file has what topics do at older feature levels: see "Feature levels" in doc.go.

// oldLevelForgetsUncleanElections reports whether the next election clears Partition.Unclean. At later
// levels it stays set until a leader reports that it has compared its log with the other replicas.
func (s *topicsOwner) oldLevelForgetsUncleanElections() bool { return s.meta.Level < BegunLevel }

// oldLevelEvictsDeletedTopic reports whether Apply must make the next deletion final, despite its delay
// and any pause of retention, because too many topics can be undeleted.
func (s *topicsOwner) oldLevelEvictsDeletedTopic() bool {
	return s.meta.Level < DeletedTopicBoundLevel && s.restorable.size() > maxDeleted
}
