package main

import "testing"

func TestRatioAgreesWithThePrintedFigures(t *testing.T) {
	for name, c := range map[string]struct {
		own, base []result
		want      string
	}{
		"faster in most rounds, with a lower median": {
			[]result{{rate: 120}, {rate: 180}, {rate: 330}}, []result{{rate: 100}, {rate: 200}, {rate: 300}},
			"| w | s | 180 | 0.90 (0.90-1.20) | | | | | | | 0 | 0 |\n",
		},
		"even number of rounds": {
			[]result{{rate: 100}, {rate: 300}}, []result{{rate: 100}, {rate: 100}},
			"| w | s | 200 | 2.00 (1.00-3.00) | | | | | | | 0 | 0 |\n",
		},
		"small figure": {
			[]result{{rate: 5000, cpu: 94}}, []result{{rate: 1000, cpu: 100}},
			"| w | s | 5000 | 5.00 (5.00-5.00) | 0.0940 | 0.94 (0.94-0.94) | | | | | 0 | 0 |\n",
		},
	} {
		own := &side{Name: "s", name: "w", results: c.own}
		if got := row(own, &side{results: c.base}); got != c.want {
			t.Errorf("%s:\n got %swant %s", name, got, c.want)
		}
	}
}

func TestRatioNeedsWarmSystems(t *testing.T) {
	for name, c := range map[string]struct {
		own, base float64
		want      string
	}{
		"both warm":          {0.09, 0.09, "| w | s | 200 | 2.00 (2.00-2.00) | | | | | | | 0 | 9 |\n"},
		"baseline compiling": {0, 0.1, "| w | s | 200 | not warm | | | | | | | 0 | 0 |\n"},
		"itself compiling":   {0.097, 0, "| w | s | 200 | not warm | | | | | | | 0 | 10 |\n"},
	} {
		own := &side{Name: "s", name: "w", results: []result{{rate: 200, jit: c.own}}}
		base := &side{results: []result{{rate: 100, jit: c.base}}}
		if got := row(own, base); got != c.want {
			t.Errorf("%s:\n got %swant %s", name, got, c.want)
		}
	}
}

func TestPublishedWorkloadsExist(t *testing.T) {
	if _, err := selectWorkloads(publishedWorkloads, ""); err != nil {
		t.Fatal(err)
	}
}
