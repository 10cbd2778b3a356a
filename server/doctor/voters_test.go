package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestCheckupOfVoterRacks(t *testing.T) {
	for racks, want := range map[string]string{
		"a,a,b,c": "Rack a holds a majority of the voters (2 of 3: 1, 2), so the cluster stops if it fails. Votes move",
		"a,b,b,a": "Add a node in a third rack",
		"a,b,c,a": "",
		"a,a,a":   "",
		",,a,b":   "",
	} {
		var nodes []Node
		for i, rack := range strings.Split(racks, ",") {
			nodes = append(nodes, Node{ID: id.BrokerID(i + 1), Rack: rack, Votes: i < 3})
		}
		var a advice
		if a.voterRacks(nodes); (len(a.all) == 0) != (want == "") || !strings.Contains(fmt.Sprint(a.all), want) {
			t.Errorf("racks %s: found %v, want %q", racks, a.all, want)
		}
	}
}
