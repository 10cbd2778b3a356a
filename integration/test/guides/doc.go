// Package guides executes the commands of docs/guide as a reader would. The tutorial runs on this
// machine. The operators' procedures run on hosts that have their own names, addresses and /var/lib.
// Those hosts are Linux namespaces, so their tests need root.
package guides
