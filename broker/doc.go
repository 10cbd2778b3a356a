// Package broker serves the Kafka protocol.
//
// A Server accepts connections. Each API has one file (00_produce.go, 01_fetch.go, ...) with its
// handler, its authorization rule and its versions, from which ApiVersions is derived. A handler
// receives the decoded request and a call, the request's context, but never the connection. It
// reads metadata from an immutable state.View, and changes it by proposing commands to the Raft
// log. A fault is a Kafka error code with a message, and a turn is the part of a request that runs
// in response order. internal/transport does framing and memory accounting, internal/auth does
// SASL, and conn.go drives both.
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
// Each connection has a reader and a writer goroutine, and Stop waits for all of them. State shared
// between requests is declared in handlers.go and guarded by locks.
package broker
