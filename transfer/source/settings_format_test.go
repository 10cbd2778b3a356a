package source

import "testing"

func TestOldKafkaHasTheDefaultFormatOfItsRelease(t *testing.T) {
	const key = "message.format.version"
	for fetchVersion, want := range []string{"0.8.2", "0.8.2", "0.10.0", "0.10.1"} {
		s := withDefaultFormat(nil, int16(fetchVersion))
		if s.Values[key] != want || !s.Inherited[key] {
			t.Errorf("Fetch v%d: %+v, want an inherited %s", fetchVersion, s, want)
		}
	}
	if s := withDefaultFormat(map[string]string{key: "0.9.0"}, 3); s.Values[key] != "0.9.0" || s.Inherited[key] {
		t.Errorf("the topic's own format became %+v", s)
	}
}
