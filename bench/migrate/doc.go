// Package migrate compares the downtime of an in-place migration from Kafka with that of a restart
// of Kafka. Run it with `make bench-migrate`.
package migrate
