// Package faulttest tests hashicorp/raft together with raftmeta's stores, transport and recovery.
//
// Clusters run in a testing/synctest bubble, on an in-memory network and file system, and are driven
// only through raftmeta's exported API. They stay at feature level 1, because bbolt needs real files.
package faulttest
