package migrate

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

const secretKey = "barnabas.cluster.secret"

// ApplyOverrides adds the remembered overrides whose keys are not in values.
func (s *Site) ApplyOverrides(values map[string]string) {
	for key, value := range s.record.Overrides {
		setDefault(values, key, value)
	}
}

// Hostname returns the name that Kafka advertised for listeners without one, or "".
func (s *Site) Hostname() string { return s.record.Hostname }

// Configure turns Kafka's or ZooKeeper's settings into those of the adopted node. It leaves those
// of other nodes alone.
func (s *Site) Configure(values map[string]string) (isAdopted bool, err error) {
	if s.record.Phase == "" {
		return false, nil
	}
	if err := s.mayStart(); err != nil {
		return false, err
	}
	s.Derive(values)
	return true, nil
}

// Derive is Configure in any phase of a migration.
func (s *Site) Derive(values map[string]string) {
	_, hasPort := values["zookeeper.port"]
	for key, value := range s.record.Derived {
		// The operator's zookeeper.port replaces the derived listener.
		if key != "zookeeper.listener" || !hasPort {
			setDefault(values, key, value)
		}
	}
	for _, d := range kafkameta.KeptDefaults(s.record.Release, values) {
		setDefault(values, d.Key, d.Value)
	}
	if values["broker.id"] == "-1" { // Kafka has generated the ID, which the derived node.id has
		delete(values, "broker.id")
	}
	var dirs []string
	for _, d := range s.disks {
		if d.exists {
			dirs = append(dirs, d.data())
		} else {
			dirs = append(dirs, d.source) // added after the adoption
		}
	}
	values["log.dirs"] = strings.Join(dirs, ",")
}

// mayStart fails in the phases in which the node must not run.
func (s *Site) mayStart() error {
	switch dir := s.disks[0].source; {
	case s.record.Phase == prepared:
		return fmt.Errorf("%s has not been adopted yet: stop Kafka on all hosts and run `barnabas migrate adopt`", dir)
	case s.record.Phase == rolledBack:
		return fmt.Errorf("%s was returned to Kafka: start Kafka, or run `barnabas migrate adopt` to adopt it again", dir)
	case s.controlFiles().RollingBack():
		return fmt.Errorf("a rollback of %s is in progress: follow it with `barnabas migrate rollback`", dir)
	case s.rollingBack():
		return fmt.Errorf("the rollback of %s is incomplete: run `barnabas migrate rollback` again", dir)
	case s.record.Phase == adopted:
		return s.requireAdoptedDirs()
	}
	return nil
}

func setDefault(values map[string]string, key, value string) {
	if _, given := values[key]; !given {
		values[key] = value
	}
}
