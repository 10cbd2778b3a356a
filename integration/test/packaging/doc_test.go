// Package packaging tests the ways to install and start barnabas: the archives, packages, container images, Compose
// file and Helm chart.
package packaging
