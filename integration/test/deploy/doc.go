// Package deploy tests the release files under real systemd, Docker and Kubernetes. Run it with
// `make test-deploy`, as root on linux/amd64. docs/dev/TESTING.md lists its options and limits.
//
// Each test has a network namespace without a route out. Brokers and container engines run in a
// Debian guest that QEMU emulates there, so neither KVM nor a container engine is needed on the
// host. The Kubernetes control plane runs natively beside the guest, which is its only node.
package deploy
