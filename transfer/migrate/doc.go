// Package migrate adopts a cluster of Kafka and ZooKeeper in place, and returns it to Kafka. Every
// operation runs on one host and can be repeated after a crash. docs/dev/design/migration.md describes
// the steps.
//
// A Host runs Check, Prepare, and Switch or Rehearse and Adopt, and later Verify, Rollback or Finish.
// Its Site stores the current phase on disk, and a file lock serializes the steps that write.
//
// Each host gets one barnabas node in place of its Kafka broker, its ZooKeeper server, or both. Adopt imports their
// logs and znodes, and leaves their files in place until Finish. At their first start, the nodes agree on the initial
// metadata (firststart.go). Switch does all that on a running cluster, through the agents of package switchover.
//
// A rollback exports the node's logs in Kafka's format, and swaps them with Kafka's old ones (rollback.go). The
// agents stop and start the servers in a managed rollback, and the operator in a manual one.
package migrate
