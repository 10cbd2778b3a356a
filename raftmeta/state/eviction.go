package state

import (
	"bytes"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// EvictionHeld reports whether a topic's local records may be their only copy although a tier row
// covers them: their objects are lost, or the store has changed and is not checked yet.
func (v *View) EvictionHeld(topic id.TopicID) bool {
	_, lost := slices.BinarySearchFunc(v.meta.Backup.GetUnevictableTopics(), topic[:], bytes.Compare)
	return lost || v.meta.Backup.GetUnchecked()
}
