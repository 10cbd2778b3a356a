// Package install tests the ways to install and start barnabas. No container engine or Kubernetes is involved: the commands and
// environments of the Dockerfile, the Compose file and the Helm chart run as processes, on free loopback ports.
// Package deploy runs them on the real platforms.
package install
