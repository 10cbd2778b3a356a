// Package migrate adopts a cluster of Kafka and ZooKeeper in place, and returns it to Kafka. Every
// operation runs on one host and can be repeated after a crash. docs/dev/design/migration.md describes
// the steps.
//
// A Host runs Check, Prepare, and Switch or Rehearse and Adopt, and later Verify, Rollback or Finish.
// Its Site stores the current phase on disk, and a file lock serializes the steps that write.
//
// Terms for the host and its files:
//   - Node: the barnabas server that replaces a host's Kafka broker, its ZooKeeper server, or both. These are
//     the old servers, or the old system. On a host without a broker, the node is only a controller.
//   - Cluster port: a node's listener for RPCs between nodes. Commands open it while the node is not running.
//   - Disk: one of Kafka's log.dirs, or the dataDir of a host without a broker. Its path is the source.
//   - Home: the directory that a migration adds to each disk. It holds the node's data directory and the
//     migration's work directory (site.go).
//   - Site: a host's disks and its record.
//   - Record: a host's stored phase and plan (record.go). The plan has the node's derived settings and peers.
//   - Stamp: a fingerprint of a stopped Kafka's files, which reveals whether it has run since (stamp.go).
//   - Superseded and kept: an old file is superseded if barnabas has taken over its content, and is otherwise
//     kept. Only superseded files are moved or deleted (kafkadir.go).
//   - Fence, interlock and swap guard: three directories at which Kafka's start fails. The fence lasts
//     from the node's first request until a rollback, the interlock while a switch is undecided or
//     incomplete, and the swap guard while a rollback replaces Kafka's logs.
//
// Terms for the adoption:
//   - Adoption: importing Kafka's logs and znodes. Kafka's files remain until Finish.
//   - Inspection: the source cluster as one host has read it, with the resulting plan and findings.
//   - Finding: a blocker or a warning for the operator. Findings.block and Findings.warn take the remedy
//     first, and then the message.
//   - Takeover: the configuration that only the running Kafka and ZooKeeper reveal, such as arguments.
//   - Derived settings: those that the node needs and the configuration file lacks. The plan stores them.
//   - Kept defaults: the defaults of the source's Kafka release that the node applies in place of its own.
//   - Rehearsal: a trial of the adoption and the first start on disposable copies, while Kafka serves
//     (rehearse.go).
//   - Pointer: a setting that is stored beside the configuration file, and names the disks if that file does not.
//   - Agreement code: a digest of the parts of the plan that must be equal on all hosts.
//   - Shared ensemble: a ZooKeeper that keeps running after the adoption, for other Kafka clusters or
//     applications.
//   - Lost broker: one that the operator has listed in --without. It takes no part.
//   - Last leader: the replica that led when Kafka stopped, whose log is authoritative.
//   - Share: one broker's part of Kafka's internal topics. It is unrelated to share groups.
//   - Sides: a consumer group's ZooKeeper-based members and its Kafka-protocol members, each with their
//     offsets. Kafka keeps them separate, and barnabas does so for some groups.
//   - Survey: an estimate of the space and work that the import of one log directory needs (kafkalog.Survey).
//   - Linked segment: one of Kafka's segments that the import hard-links instead of converting it into a copy.
//   - Scaled limit: the higher retention.bytes that versions up to 0.10.0 gave a topic, because conversion enlarges
//     small messages. It is replaced by Kafka's value and the ratio of the two (published_limits.go).
//   - Exchange: how brokers agree while Raft is not running. Each submits its state (an offer) over the
//     cluster port, and the coordinator, which has the lowest broker ID, makes the decision (exchange.go).
//   - Formed: the brokers have agreed on the first metadata, so barnabas may have accepted writes.
//
// Terms for the switch and the rollback, whose two-phase commit is in package switchover:
//   - Switch: the adoption of a running cluster, in which barnabas takes over the old servers' ports.
//   - Agent: the background process that runs a switch or a managed rollback on one host. Its job describes
//     the servers, its journal is the directory with the job and the status, and a step is a migrate command
//     that it runs as a child process.
//   - Pause: the time in which neither system serves. In a switch, Kafka is then frozen with SIGSTOP.
//   - Gate: the interlocks and the commit marker, through which the agent lets a node start or serve.
//   - Provisional: adopted by a switch that can still abort. Such a node has never served.
//   - Absent broker: an adopted one that takes no part in a rollback, and so returns to Kafka without logs.
//   - Proposal: the metadata, and the authoritative log of each partition, that the stopped nodes agree to return
//     to Kafka. A forecast is the proposal that one host's metadata would lead to (rollback_preview.go). A
//     proposal's plan (kafkameta.Rollback) translates it into Kafka's topics and znodes.
//   - Export and swap: a rollback writes logs in Kafka's format to the work directory, and then
//     moves them into the place of Kafka's old logs. Replaced data is retired: set aside until Finish.
//   - Managed rollback: one that the agents run, and that stops and starts the servers. In a manual one
//     the operator does that, and ZooKeeper runs.
package migrate
