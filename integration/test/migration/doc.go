// Package migration tests `barnabas migrate` on real clusters of Kafka and ZooKeeper with running clients. Kafka 1.1.1 runs in
// `make test-all` and `make demo-migrate`, the other releases in `make compat`.
package migration
