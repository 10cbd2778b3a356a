// Package zookeeper tests ZooKeeper sessions on a cluster under faults, and `barnabas zk import`
// from real ZooKeeper servers.
package zookeeper
