package backup

import (
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestExcludedTopic(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		c := start(t, 1, store.settings(), manualRounds)
		c.createTopic("cache", "backup.enable=false")
		c.createTopic(orders)
		cached, early := c.produce("cache", 3), c.produce(orders, 3)
		c.commit("readers", "cache", offsets{1, 2, 3})
		before := c.backUp()
		c.run("config set topic orders backup.enable=false")
		late := c.produce(orders, 3)
		c.backUp()
		if len(store.holding(cached[0]))+len(store.holding(late[0])) > 0 {
			t.Error("records of an excluded topic were uploaded")
		}
		c.run("backup verify")
		c.refuses("topic restore cache --as copy", "backup.enable=false")
		c.refuses("topic restore orders --as copy", "backup.enable=false", "--at "+before.Name)
		c.run("topic restore orders --as copy --at " + before.Name)
		c.requireRecords("copy", early)

		c.run("config set topic orders backup.enable=true")
		c.backUp()
		restored := start(t, 1, store.settings())
		out, err := fixture.RunCLI(t, "", restored.arguments("cluster restore --drill")...)
		must(t, err)
		fixture.WantContains(t, out, "restored without records: cache")
		restored.requireRecords(orders, early, late)
		restored.requireCommitted("readers", "cache", offsets{})
		restored.requireRecords("cache", restored.produce("cache", 1))
	})
}

func TestConsoleListsPointsAndTopics(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1, newDirectory(t).settings())
		c.createTopic("cache", "backup.enable=false")
		c.createTopic(orders, tiered...)
		c.fillTiered(orders)
		point, admin := c.backUp(), c.Node(1).Admin
		must(t, match(fixture.AdminText(t, admin, "/backup"), point.Name+`.*Complete`, `>orders<.*>\d+ KB<`, `(?s)Excluded topics.*>cache<`))
		fixture.WantContains(t, fixture.AdminText(t, admin, "/topics/orders"), "Tiered size")
		fixture.WantContains(t, fixture.AdminText(t, admin, "/topics/cache"), "excluded from the backup")
	})
}
