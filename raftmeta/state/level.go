//go:build !barnabas_nextlevel

package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// MaxLevel is the newest feature level that this build can serve.
const MaxLevel = newestLevel

// nextLevel returns nil: only the build for upgrade tests has a further command (level_next.go).
func (s *clusterOwner) nextLevel(*statepb.Command) *statepb.Result { return nil }
