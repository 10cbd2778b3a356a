package usage

import (
	"fmt"
	"strings"
	"testing"
)

func TestPattern(t *testing.T) {
	for name, want := range map[string]string{
		"":                       "",
		"payments":               "payments",
		"42":                     "<id>",
		"tx7":                    "tx<id>",
		"job-sink-31-100021":     "job-sink-<id>",
		"job-sink-0-1":           "job-sink-<id>",
		"team2-eu-1-orders-9":    "team2-eu-1-orders-<id>",
		"web-7d9f8c-xkzpq":       "web-<id>",
		"job-xkzpq":              "job-<word>",
		"größe.1700000000.audit": "größe.<id>",
		"app-abcdef12-aaaa-4bbb-8ccc-0123456789ab": "app-<id>",
		"x" + strings.Repeat("ö", 500):             "x" + strings.Repeat("ö", 99) + "<id>",
	} {
		if got := Pattern(name); got != want || !Selects(want, name) {
			t.Errorf("%q has the pattern %q, want %q", name, got, want)
		}
	}
	if Selects("app-<id>", "app-payments-1") || !Selects("app-", "app-payments-1") {
		t.Error("a pattern must select only its own names, and a prefix all that begin with it")
	}
}

func TestTallyKeepsFrequentNames(t *testing.T) {
	tally := Tally{}
	for i := range 10_000 {
		if tally.Add(fmt.Sprint(i)); i%10 == 0 && i > 5000 {
			tally.Add("frequent")
		}
	}
	if top := Largest(tally)[0]; len(tally) > maxTallied || top.Name != "frequent" || top.Amount < 450 {
		t.Errorf("%d names, the most frequent is %v", len(tally), top)
	}
}
