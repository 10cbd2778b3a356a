package console

import (
	"strings"
	"testing"
)

func TestUncoveredHostsAreOneWarningOfTheDoctor(t *testing.T) {
	n := newNode(t)
	get := serve(t, n, nil)
	assertPage(t, "covered", get("/v1/checkup", ""), 200, `"found":[]`)
	for i := range n.reports {
		n.reports[i].UncoveredHosts = []string{"listener SSL"}
	}
	checkup := get("/v1/checkup", "")
	assertPage(t, "doctor", checkup, 200, `"care","where":"Certificates"`, "broker 1's listener SSL, broker 2's listener SSL",
		"Only clients that verify host names")
	if findings := strings.Count(checkup.Body.String(), `"where"`); findings != 1 {
		t.Errorf("%d findings, want 1", findings)
	}
	assertPage(t, "cluster page", get("/", ""), 200, "The cluster is healthy")
}
