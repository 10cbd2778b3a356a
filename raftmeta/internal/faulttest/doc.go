// Package faulttest tests hashicorp/raft together with raftmeta's stores, transport and recovery.
//
// Clusters run in a testing/synctest bubble, on an in-memory network and file system, and are driven
// only through raftmeta's exported API. They stay at feature level 1, because bbolt needs real files.
//
// simulate starts a cluster whose only member is the first host (the founder), and grow adds the
// others. A checker verifies Raft's safety properties throughout. Recovery.Hole is non-empty while a
// node is recovering lost state.
package faulttest
