package main

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// overrides is what the command line changes in every plan, whether it is drawn or read from a file.
type overrides struct {
	seed      uint64            // for a plan without one
	forceSeed bool              // seed also replaces a plan's own
	rate      int               // records per second; 0 keeps the plan's
	settings  map[string]string // of the brokers
	adopted   string            // the Kafka release whose defaults apply; "" keeps the plan's

	// app is added to the plan unless it is nil. input and identity then set Input and ID of its topic.
	app             *plan.App
	input, identity string
}

// startsApp reports whether there is an application that the run itself starts, and so can stop.
func (o overrides) startsApp() bool { return o.app != nil && !o.app.External }

func (o overrides) apply(p *plan.Plan) {
	if p.Seed == 0 || o.forceSeed {
		p.Seed = o.seed
	}
	p.Workload.Rate = cmp.Or(o.rate, p.Workload.Rate)
	if p.Config.Settings == nil {
		p.Config.Settings = map[string]string{}
	}
	maps.Copy(p.Config.Settings, o.settings)
	p.Config.Adopted = cmp.Or(o.adopted, p.Config.Adopted)
	if o.app != nil {
		o.addApp(p)
	}
}

// addApp adds the application, and its topic if the plan lacks it.
func (o overrides) addApp(p *plan.Plan) {
	named := cmp.Or(o.app.Produces, o.app.Topic)
	// If no flag names a topic, the application gets the plan's first one.
	i := slices.IndexFunc(p.Topics, func(t plan.Topic) bool { return named == "" || t.Name == named })
	if i < 0 && named != plan.None {
		i, p.Topics = len(p.Topics), append(p.Topics, plan.Topic{Name: cmp.Or(named, "input")})
	}
	if o.input != "" && i >= 0 {
		p.Topics[i].Input = absolute(".", o.input)
	}
	if o.identity != "" && i >= 0 {
		p.Topics[i].ID = o.identity
	}
	p.Apps = append(p.Apps, *o.app)
}
