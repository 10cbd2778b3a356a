package migrate

import (
	"maps"
	"strings"
	"testing"
)

func TestExporterYieldsToAdminPort(t *testing.T) {
	for name, c := range map[string]struct {
		agent, overrides, derived string
		replaced                  bool
	}{
		"default admin port": {agent: "8080"},
		"one interface":      {agent: "127.0.0.1:8080"},
		"second broker":      {agent: "8081", derived: "admin.port=8081"},
		"derived elsewhere":  {agent: "8080", derived: "admin.port=8081", replaced: true},
		"admin port moved":   {agent: "8080", overrides: " --override admin.port=8081", replaced: true},
		"admin port closed":  {agent: "8080", overrides: " --override admin.port=-1", replaced: true},
		"exporter moved":     {agent: "8080", overrides: " --override " + exporterListenerKey + "=:7071", replaced: true},
		"other interface":    {agent: "127.0.0.2:8080", overrides: " --override admin.listener=127.0.0.1:8080", replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, "-javaagent:jmx.jar="+c.agent+":jmx.yml kafka.Kafka server.properties"+c.overrides)
			maps.Copy(in.plan.Derived, settingsOf(c.derived))
			h.newPlanner().planExporter(in)
			noError(t, in.findings.Err())
			expectEqual(t, hasKey(in.plan.Derived, exporterListenerKey), c.replaced)
			expectEqual(t, strings.Contains(h.configuration().takeoverReport(in.plan).String(), exporterListenerKey), c.replaced)
			expectEqual(t, strings.Contains(in.findings.String(), "--override admin.port=PORT"), !c.replaced)
		})
	}
}
