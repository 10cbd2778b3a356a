// Package timerslack lets Linux combine the timer interrupts of this process.
//
// Each system call after an idle moment makes the Go runtime's monitor thread poll with sleeps of
// 20 µs. A node that serves small requests never leaves that state, and spends a tenth of its CPU
// time on it. The runtime has no setting for this, but a larger timer slack lengthens those sleeps.
// Wake-ups by sockets, disks and other threads are not delayed.
package timerslack
