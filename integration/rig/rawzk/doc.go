// Package rawzk is a minimal ZooKeeper client for failover tests. Unlike go-zookeeper, it
// reconnects without backoff and can abandon a session without closing it. A Session is safe for
// concurrent use.
package rawzk
