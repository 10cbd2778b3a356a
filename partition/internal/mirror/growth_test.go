package mirror

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
)

func TestMeterKeepsWhatIsNotRecorded(t *testing.T) {
	var m growthMeter
	m.add(conversion.Span{From: 10, To: 20, Bytes: 400})
	proposed := m.unrecorded
	m.add(conversion.Span{From: 20, To: 25, Bytes: -7})
	m.add(conversion.Span{From: 25, To: 30, Bytes: 100})
	m.recorded(proposed)
	m.recorded(proposed)
	for name, c := range map[string]struct{ got, want conversion.Span }{
		"whole":          {m.within(0, 30), conversion.Span{From: 20, To: 30, Bytes: 100}},
		"partly deleted": {m.within(25, 30), conversion.Span{From: 25, To: 30, Bytes: 50}},
		"rewound":        {m.within(0, 29), conversion.Span{}},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}
