package main

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

func TestApplicationOfTheCommandLineGetsATopic(t *testing.T) {
	for _, c := range []struct {
		app    plan.App
		topics []plan.Topic
		want   string
	}{
		{plan.App{}, nil, "input:id "},
		{plan.App{}, []plan.Topic{{Name: "a"}, {Name: "b"}}, "a:id b: "},
		{plan.App{Topic: "b"}, []plan.Topic{{Name: "a"}, {Name: "b"}}, "a: b:id "},
		{plan.App{Produces: "c"}, []plan.Topic{{Name: "a"}}, "a: c:id "},
		{plan.App{Topic: plan.None}, nil, ""},
	} {
		p := plan.Plan{Topics: c.topics}
		overrides{app: &c.app, identity: "id"}.apply(&p)
		got := ""
		for _, topic := range p.Topics {
			got += fmt.Sprintf("%s:%s ", topic.Name, topic.ID)
		}
		if got != c.want || len(p.Apps) != 1 {
			t.Errorf("%+v: topics %q and %d applications, want %q and one", c.app, got, len(p.Apps), c.want)
		}
	}
}
