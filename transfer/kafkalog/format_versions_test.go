package kafkalog

import "testing"

func TestFormatForAcceptsOnlyKafkaVersions(t *testing.T) {
	for text, valid := range map[string]bool{"0.8.2": true, "2.8-IV1": true, "3": false, "0.7.2": false, "1.x": false} {
		_, asRelease := FormatFor(text, "", false)
		_, asSetting := FormatFor("1.1.1", text, false)
		if (asRelease == nil) != valid || (asSetting == nil) != valid {
			t.Errorf("%q: as a release %v, as message.format.version %v", text, asRelease, asSetting)
		}
	}
}
