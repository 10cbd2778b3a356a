// Package suites runs other projects' programs, and the test suites of their clients, unmodified, against a cluster of three nodes: `make compat`. They take
// too long for `make test-all`, so they are built with the tag compat alone.
package suites
