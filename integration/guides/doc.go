// Package guides executes the commands of docs/guide as an operator would, on hosts that have their
// own names, addresses and /var/lib. The hosts are Linux namespaces, so the tests need root.
package guides
