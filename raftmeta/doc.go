// Package raftmeta runs the metadata log: one hashicorp/raft node, what feeds it and what follows from it.
//
// A command goes Propose -> sequence -> leader -> one Raft entry shared by all waiting commands -> fsm on every node ->
// subscribers -> the waiter on the node that proposed it. So a reply always stands on the local state.
//
// Invariants:
//   - State changes only in fsm.Apply and fsm.Restore, both called by raft's one FSM goroutine.
//   - A command of a sequence is applied once, in order; its result is known only from the local state.
//   - What decides on the leader (WhileLeading) runs only in a term whose barrier has been applied here, and its commands only enter that term.
//   - The state never moves backwards while the process runs, even if Raft is reopened.
//
// The boundary to the library is in three internal packages: storage (durability and checksums),
// transport (messages, deadlines and election timers) and recovery (when a node may follow, vote and
// campaign). instance.go wires them together. docs/design/raft.md lists their guards and tests.
//
// Fail-over: by raft's timers in about 2 s; with a proof of the leader's death (LeaderIsDead) by promises in tens of
// milliseconds (promise.go).
//
// Goroutines: Node.Start starts them, Node.Stop waits for all of them. raft's own end with the instance.
package raftmeta
