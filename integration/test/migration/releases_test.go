//go:build compat

package migration

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Each release runs once, and the kinds of deployment are spread over them.

func TestKafka082(t *testing.T) {
	migrate(t, reference.Layout{Release: "0.8.2.2", Brokers: 2, ZooKeepers: 3, Separate: true}, false)
}

func TestKafka090(t *testing.T) {
	migrate(t, reference.Layout{Release: "0.9.0.1", Brokers: 1, LogDirs: 2, Chroot: "/kafka"}, false)
}

func TestKafka0102(t *testing.T) {
	migrate(t, reference.Layout{Release: "0.10.2.2", Brokers: 4}, false)
}

func TestKafka282(t *testing.T) {
	migrate(t, reference.Layout{Release: "2.8.2", Brokers: 1, Separate: true, Chroot: "/prod/kafka"}, true)
}

func TestKafka391(t *testing.T) {
	migrate(t, reference.Layout{Release: "3.9.1", Brokers: 2, LogDirs: 3}, true)
}
