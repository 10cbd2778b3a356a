package doctor

import "testing"

func TestCheckupShowsConfigurationWarnings(t *testing.T) {
	reports := []Report{{Broker: 1}, {Broker: 2, Warnings: []string{"some.key=100% is not in force"}}}
	assertFound(t, "warning", Input{View: newState(t).View(), Reports: reports}, "care Broker 2: configuration: some.key=100% is not in force.")
}

func TestCheckupShowsFailingCompactions(t *testing.T) {
	reports := []Report{{Broker: 1}, {Broker: 2, Uncleanable: []string{"Compaction of t-0 keeps failing."}}}
	assertFound(t, "warning", Input{View: newState(t).View(), Reports: reports}, "care Broker 2: Compaction of t-0 keeps failing.")
}
