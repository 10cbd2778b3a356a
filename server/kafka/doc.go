// Package kafka serves the Kafka protocol.
//
// A Server accepts connections. Each API has one file (00_produce.go, 01_fetch.go, ...) with its
// handler, its authorization rule and its versions, from which ApiVersions is derived. A handler
// receives the decoded request and a call, the request's context, but never the connection. It
// reads metadata from an immutable state.View, and changes it by proposing commands to the Raft
// log. A fault is a Kafka error code with a message, and nil means success. A completion is the
// part of a request that runs in response order. Package transport does framing and memory
// accounting, package auth does SASL, and conn.go drives both.
//
// register(key, maxVersion, handler, rule) declares an API. A rule (rule.go) removes the
// unauthorized parts of a request before the handler runs, and adds their errors to the response.
// topLevel and wholeRequest authorize a request as a unit, and eachOf and eachName item by item.
// both chains two rules, unlessRefused omits item errors after a top-level error, and
// filterResponse hides what the client may not see. frames sets an API's largest request, and
// deduplicated adds a function that removes repeated items before authorization.
//
// Handlers share these helpers:
//   - propose commits a command, waiting for the client's timeout in milliseconds, or a default for 0.
//     resultFault turns its outcome into a fault.
//   - each and changeEach process the items of a request concurrently. changeEach waits for the other
//     brokers to apply the changes only once, after the last item.
//   - forward passes a group request to the coordinator. It returns false if the client must find the
//     coordinator again.
//   - chargeMutations charges partitions to the client's mutation quota. Its last argument says whether the
//     client may be rejected with THROTTLING_QUOTA_EXCEEDED, instead of only throttled.
//   - The "refuses" methods of aclChecker return an error code, or 0, and log a denial. aclChecker.can only tests
//     a permission.
//   - waiting marks time that the request time quota does not count, until its result is called.
//
// Handlers read the local View, which may trail the Raft log (catchup.go). A broker that has no lease from the Raft
// leader may be cut off, and Deps.InTouch waits for one. The broker on the Raft leader is the controller, and the
// coordinator of all groups and transactions. As in ZooKeeper-based Kafka, ACLs and delegation tokens are stored as
// znodes, which are part of the metadata. The metadata is full once it reaches max.metadata.bytes.
//
// Handlers know a group by its name in the metadata, which can differ from the ID that was sent (groupids.go). An
// "old" or "legacy" consumer is ZooKeeper-based. Package kafkaext defines the private tagged fields, and the client
// IDs whose responses have extra data.
//
// Invariants:
//   - Responses leave a connection in request order. Read-ahead is bounded, and a handler runs once
//     all earlier requests have completed. Only SASL requests and Produce act when they are read,
//     the latter so that pipelined requests share disk syncs.
//   - No input causes a panic. A peer's memory is bounded by the API's frame limit, by MaxInFlight,
//     and by shared pools for frames, decoded requests and unsent responses.
//   - Duplicate items in a request cause no extra work (dedupe.go).
//   - An unknown ApiVersions version gets UNSUPPORTED_VERSION in a v0 response. Any other
//     undecodable or unsupported request closes the connection, with one log line naming the
//     client, address, API and version.
//
// Each connection has a reader and a writer goroutine, and Stop waits for all of them. The response to
// acks=all is usually sent by the goroutine that acknowledges the write (responder.go). State shared
// between requests is declared in handlers.go and guarded by locks.
package kafka
