package migrate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// expectFindings checks that there is one finding for each text, in that order. An empty text stands for none.
func expectFindings[F any](t *testing.T, findings []F, texts ...string) {
	t.Helper()
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	mentions := func(f F, text string) bool { return strings.Contains(fmt.Sprint(f), text) }
	if !slices.EqualFunc(findings, texts, mentions) {
		t.Errorf("got %v, want findings with %q", findings, texts)
	}
}

// blockersOf drops the warnings, some of which depend on the ports that are in use on this machine.
func blockersOf(findings Findings) Findings {
	return slices.DeleteFunc(slices.Clone(findings), func(f kafkameta.Finding) bool { return !f.Blocker })
}

func TestThrottleRepeatsAMessageOnlyOncePerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported string
		report := Throttle(time.Minute, func(message string) { reported = message })
		for _, step := range []struct {
			after         time.Duration
			message, want string
		}{
			{0, "a", ""},
			{2 * time.Second, "a", "a"},
			{time.Second, "b", ""},
			{time.Second, "b", "b"},
			{time.Minute, "b", ""},
			{time.Second, "b", "b"},
		} {
			time.Sleep(step.after)
			reported = ""
			report(step.message)
			expectEqual(t, reported, step.want)
		}
	})
}
