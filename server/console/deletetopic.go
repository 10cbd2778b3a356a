package console

import (
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The plan of a deletion is the preview that the visitor confirms, and its do function deletes the topic. If the facts
// in its basis have changed by then, the visitor gets a new preview instead (change.go).

var deleteTopic = change{name: "delete-topic", title: "Delete a topic", up: toTopic,
	form: func(v *visit, s formValues) ([]input, error) {
		_, err := topicNamed(v, s.get("topic"))
		return []input{topicInput(s)}, err
	},
	plan: planTopicDeletion}

func planTopicDeletion(v *visit, s formValues) (*plan, error) {
	t, err := topicNamed(v, s.get("topic"))
	if err != nil {
		return nil, err
	}
	records := countRecords(v, t, request.Latest)
	delayMs, delayNote := deleteDelay(v, t)
	isBackedUp := isInBackup(v, t)
	deleted := "deleted"
	if delayMs == 0 && !isBackedUp {
		deleted = "permanently deleted"
	}
	p := &plan{
		Does:     fmt.Sprintf("The topic %s will be %s, with %s and all its committed offsets.", t.Name, deleted, describeRecords(records)),
		Notes:    []note{delayNote},
		Destroys: true,
		Command:  command{line: shell.Barnabas("topic delete", t.Name)},
		Button:   "Delete the topic " + t.Name,
		Done:     "The topic " + t.Name + " was deleted.",
		Next:     pageLink{"Back to topics", link("topics")},
		basis:    []any{t.ID, magnitude(records.sum), delayMs, isBackedUp},
	}
	if isBackedUp {
		p.Notes = append(p.Notes, restoreNote(t.Name))
	}
	if err := addActiveClients(v, t, p); err != nil {
		return nil, err
	}
	p.do = func() error {
		if err := deleteTopicByID(v, t); err != nil {
			return err
		}
		// This node applies a change before it responds, so the latest view has the deletion.
		latest := v.node.View()
		for _, d := range latest.DeletedTopics() {
			if d.Topic.ID == t.ID {
				p.Afterwards = append(p.Afterwards, undeleteNotes(v, latest, d)...)
			}
		}
		if isBackedUp {
			p.Afterwards = append(p.Afterwards, restoreNote(t.Name))
		}
		return nil
	}
	return p, nil
}

// deleteTopicByID cannot hit a topic that has taken the name in the meantime.
func deleteTopicByID(v *visit, t *state.Topic) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(6)
	req.Topics, req.TimeoutMillis = []kmsg.DeleteTopicsRequestTopic{{TopicID: t.ID}}, changeMillis
	resp, err := ask[*kmsg.DeleteTopicsResponse](v, v.node.Self(), req)
	if err != nil {
		return err
	}
	return firstError(resp.Topics, func(t *kmsg.DeleteTopicsResponseTopic) error { return changeError(t.ErrorCode, t.ErrorMessage) })
}

// deleteDelay returns for how many milliseconds a topic could be undeleted, or -1 if that is unknown, and a note that says so.
func deleteDelay(v *visit, t *state.Topic) (ms int64, explanation note) {
	if state.InternalTopic(t.Name) {
		return 0, note{Text: "An internal topic cannot be undeleted."}
	}
	key := keys.FileDeleteDelayMs.Name
	configs, err := topicConfigs(v, t.Name)
	if err == nil {
		ms, err = strconv.ParseInt(request.ConfigChange{Current: configs}.Before(key), 10, 64)
	}
	switch {
	case err != nil:
		return -1, note{Text: "It can be undeleted only within its " + key + ", which could not be read."}
	case ms == 0:
		return 0, note{Text: "It cannot be undeleted, because its " + key + " is 0.",
			Link: pageLink{"Set a delay first", settingLink(t.Name, key)}}
	}
	return ms, note{Text: fmt.Sprintf("It can be undeleted for %s (%s), unless a disk runs short of space.",
		request.Amount(ms, keys.Milliseconds), key)}
}

// isInBackup reports whether this cluster has made a recovery point with the topic's records.
func isInBackup(v *visit, t *state.Topic) bool {
	s := v.node.BackupStatus()
	return s.State == backupapi.Active && s.CurrentAt.After(time.UnixMilli(t.Stat.Ctime)) && !v.view.ExcludedFromBackup(t.Name)
}

func restoreNote(topic string) note {
	return note{Text: "This command restores it from the backup, as of the last recovery point that has it:",
		Command: shell.Barnabas("topic restore", topic).String()}
}
