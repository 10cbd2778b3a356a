// Package integration has no code of its own. Its subdirectories hold the tests of whole clusters,
// the chaos runner and the simulator; README.md lists them.
package integration
