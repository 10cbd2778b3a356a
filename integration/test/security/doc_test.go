// Package security tests TLS, SASL and ACLs with real clients on the Kafka, ZooKeeper and admin
// ports, and the certificates and join tokens that authenticate nodes to each other.
package security
