//go:build !barnabas_nextlevel

package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// MaxLevel is the newest feature level that this build can serve.
const MaxLevel = newestLevel

func (s *clusterOwner) nextLevel(*statepb.Command) *statepb.Result { return nil }
