// Package rawzk gives failover tests control of a ZooKeeper session, on connections of package
// zkclient. Unlike go-zookeeper, a Session reconnects without backoff and can be abandoned without
// being closed. Unlike zkclient.Ensemble, it never repeats a request or replaces an expired session.
// It is safe for concurrent use.
//
// Frame and ReadFrame serve tests that write the protocol themselves.
package rawzk
