package doctor

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// voterRacks reports a rack whose failure would end the metadata quorum, if the cluster has several.
func (a *advice) voterRacks(nodes []Node) {
	racks := map[string]bool{}
	votersIn := map[string][]string{}
	voters := 0
	for _, n := range nodes {
		if n.Rack != "" {
			racks[n.Rack] = true
		}
		if n.Votes {
			votersIn[n.Rack] = append(votersIn[n.Rack], fmt.Sprint(n.ID))
			voters++
		}
	}
	remedy := "Votes move automatically once the quorum has barnabas.voter.count voters, all running, and a broker in another rack can take one."
	switch len(racks) {
	case 0, 1:
		return
	case 2:
		remedy = "Add a node in a third rack; it gets a vote automatically."
	}
	for rack := range racks {
		if held := votersIn[rack]; len(held) > voters/2 {
			a.addAboutNodes(adminapi.SeverityWarning, "Racks", "Rack %s holds a majority of the voters (%d of %d: %s), so the cluster stops if it fails. %s",
				rack, len(held), voters, display.Abbreviate(held), remedy)
		}
	}
}
