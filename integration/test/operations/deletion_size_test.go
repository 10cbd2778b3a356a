package operations

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A deleted topic has the size that it had before. While a broker is down, that is a lower bound.
func TestConsoleShowsTheSizeOfADeletedTopic(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 2, 3, map[string]*string{"file.delete.delay.ms": new("3600000")})
		o := operator{t, c.Node(1)}
		o.run(strings.Repeat("record\n", 500), "produce -t t", "")
		sizeUnder := func(heading string) string {
			time.Sleep(15 * time.Second)
			_, section, _ := strings.Cut(fixture.AdminText(t, o.n.Admin, "/topics"), heading)
			return regexp.MustCompile(`>(at least )?[1-9][\d.]*\s\w*B<`).FindString(section)
		}
		live := sizeUnder("<h1>Topics")
		o.run("", "topic delete t", "")
		if deleted := sizeUnder("<h2>Deleted topics"); live == "" || deleted != live {
			t.Errorf("the size was %q, and is %q after the deletion", live, deleted)
		}
		c.Node(3).Kill()
		fixture.WantContains(t, sizeUnder("<h2>Deleted topics"), "at least")
	})
}
