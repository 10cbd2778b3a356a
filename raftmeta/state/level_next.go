//go:build barnabas_nextlevel

package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// MaxLevel is the newest feature level that this build can serve. The last one exists for tests of
// rolling upgrades.
const MaxLevel = newestLevel + 1

func (s *clusterOwner) nextLevel(c *statepb.Command) *statepb.Result {
	if a := c.GetAnnotate(); a != nil {
		s.meta.Note = a.Note
		return &statepb.Result{}
	}
	return nil
}
