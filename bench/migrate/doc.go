// Package migrate compares the downtime of an adoption with that of a restart of Kafka. Run it with `make bench-migrate`.
package migrate
