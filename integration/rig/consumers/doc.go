// Package consumers runs real consumer clients as child processes and checks their groups.
//
// A Client describes a library and starts Members, which print one line per record or event. A
// Group has members of one Client. A MixedGroup combines ZooKeeper-based ("old") and Kafka-protocol
// ("new") members under load. Only the goroutine of the test may drive them.
//
// Go members re-execute the test binary, so a package that uses them calls Main from TestMain. In
// virtual time, franz-go members run inside the test instead.
package consumers
