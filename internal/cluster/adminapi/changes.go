package adminapi

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// ChangesPath is the route of `barnabas cluster changes`.
const ChangesPath = "/v1/cluster/changes"

// Changes is a selection from the history of administrative changes.
type Changes struct {
	Changes []Change `json:"changes"` // newest first
	More    int      `json:"more"`    // older matches beyond the limit
	// Stored is false while the feature level is too low for a history.
	Stored bool `json:"stored"`
	// Stale means that the node has lost contact with the metadata quorum.
	Stale        bool      `json:"stale,omitempty"`
	LimitBytes   int64     `json:"limitBytes"`
	Dropped      uint64    `json:"dropped"`               // from the whole history
	DroppedUntil time.Time `json:"droppedUntil,omitzero"` // the time of the latest dropped entry
}

// Gaps returns a sentence for each reason why changes since a time may be missing.
func (c *Changes) Gaps(since time.Time) (gaps []string) {
	if !c.Stored {
		gaps = append(gaps, "Changes are only in the nodes' logs until the feature level is raised with `barnabas cluster level`.")
	}
	if c.Stale {
		gaps = append(gaps, "This node has lost contact with the metadata quorum, so recent changes may be missing.")
	}
	if c.Dropped > 0 && !c.DroppedUntil.Before(since) {
		gaps = append(gaps, fmt.Sprintf("The history is limited to %s, and has dropped %s up to %s, first those of the busiest clients.",
			display.Bytes(c.LimitBytes), display.Count(int(c.Dropped), "change"), c.DroppedUntil.UTC().Format(time.RFC3339)))
	}
	return gaps
}

// Change is what one request did to one resource. The author is empty if the reader may not see it.
type Change struct {
	Time         time.Time     `json:"time"`
	Principal    string        `json:"principal,omitempty"`
	Address      string        `json:"address,omitempty"`
	Client       string        `json:"client,omitempty"`
	Port         string        `json:"port"`
	Action       string        `json:"action"`
	ResourceType string        `json:"resourceType"`
	Resource     string        `json:"resource"`
	Topic        string        `json:"topic,omitempty"` // of a group's offsets or a broker's replicas
	Values       ChangedValues `json:"values"`
	Omitted      int           `json:"omitted,omitempty"` // further values, which did not fit
}

// Subject names the resource, as in "group billing, topic orders".
func (c *Change) Subject() string {
	subject := strings.TrimSpace(c.ResourceType + " " + c.Resource)
	if c.Topic != "" {
		subject += ", topic " + c.Topic
	}
	return subject
}

// Summary returns the first values, and counts the others.
func (c *Change) Summary(most int) string {
	shown := c.Values[:min(len(c.Values), most)]
	if more := len(c.Values) - len(shown) + c.Omitted; more > 0 {
		return fmt.Sprintf("%s; and %d more", shown, more)
	}
	return shown.String()
}

// ChangedValue is a property before and after a change. nil means that it was not set.
type ChangedValue struct {
	Name string  `json:"name"`
	Old  *string `json:"old"`
	New  *string `json:"new"`
}

// ChangedValues is a list in JSON, and otherwise a text such as "retention.ms: (none) -> 5000".
type ChangedValues []ChangedValue

func (vs ChangedValues) String() string {
	var texts []string
	for _, v := range vs {
		texts = append(texts, unambiguous(&v.Name)+": "+unambiguous(v.Old)+" -> "+unambiguous(v.New))
	}
	return strings.Join(texts, "; ")
}

// unambiguous quotes a text that could be taken for the punctuation of ChangedValues.
func unambiguous(text *string) string {
	const none = "(none)"
	switch {
	case text == nil:
		return none
	case *text == "", *text == none, strings.ContainsAny(*text, `;">`):
		return strconv.Quote(*text)
	}
	return *text
}
