package config

import "testing"

// A migration stores the port as a default, so removing the key does not close it.
func TestEmptyListenerClosesTheExportersPort(t *testing.T) {
	c, err := Parse(map[string]string{"barnabas.jmx.exporter.listener": "", "barnabas.jmx.exporter.rules": "kafka.yml"}, "box")
	if err != nil || c.JMXExporter != (JMXExporter{}) {
		t.Errorf("got %+v, %v", c.JMXExporter, err)
	}
}
