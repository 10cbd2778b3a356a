package kafkameta

import "testing"

func TestZnodesProveOnlyTheReleaseThatIntroducedThem(t *testing.T) {
	for name, c := range map[string]struct {
		more znodes
		want Release
	}{
		"quota of a user":            {znodes{"/kafka/cluster/id": `{"id":"a"}`, "/kafka/config/users/u": `{"config":{"producer_byte_rate":"9"}}`}, "0.10.1"},
		"SCRAM credentials":          {znodes{"/kafka/config/users/u": `{"config":{"SCRAM-SHA-256":"salt=YQ=="}}`}, "0.10.2"},
		"no dynamic broker settings": {znodes{"/kafka/log_dir_event_notification": ""}, "1.0"},
		"features in version 1":      {znodes{"/kafka/feature": `{"version":1,"status":1,"features":{}}`}, "2.7"},
		"features in version 2":      {znodes{"/kafka/feature": `{"version":2,"status":1,"features":{}}`}, "3.3"},
	} {
		tree := sourceTree(c.more)
		delete(tree.Nodes, "/kafka"+producerIDsPath)
		equal(t, name, sourceInput(t, tree).Cluster.OldestRelease, c.want)
	}
}

func TestOnlyReleasesThatCanBeAdoptedAreAccepted(t *testing.T) {
	for text, want := range map[string]Release{"0.8.1.1": "", "0.8.2": "0.8.2", "3.9-IV0": "3.9", "4.0": ""} {
		got, err := ParseRelease(text)
		equal(t, text, got, want)
		equal(t, text+" is refused", err != nil, want == "")
	}
}
