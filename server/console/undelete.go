package console

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// deletedTopics returns the topics that can still be undeleted, being within their delete delay, and that the visitor
// may see, in order of expiry.
func deletedTopics(v *visit) []*state.DeletedTopic {
	if !v.mayDescribeCluster() {
		return nil
	}
	return slices.DeleteFunc(v.view.DeletedTopics(), func(d *state.DeletedTopic) bool { return !v.may(acl.Describe, acl.Topic, d.Topic.Name) })
}

func deletedID(d *state.DeletedTopic) string {
	return base64.RawURLEncoding.EncodeToString(d.Topic.ID[:])
}

// expiryOf converts the end of the delete delay from the cluster clock to the date.
func expiryOf(view *state.View, d *state.DeletedTopic) string {
	return time.UnixMilli(view.WallMs() + d.ExpiresMs - view.ClockMs()).UTC().Format(time.DateTime + " MST")
}

func undeleteLink(d *state.DeletedTopic) piece {
	return actionLink("Undelete", change{name: undeleteName}, d.Topic.Name, "topic", d.Topic.Name, "id", deletedID(d))
}

// undeleteCommand names the topic's ID only if several deleted topics had its name.
func undeleteCommand(view *state.View, d *state.DeletedTopic) shell.Command {
	line := shell.Barnabas("topic undelete", d.Topic.Name)
	isNamesake := func(other *state.DeletedTopic) bool {
		return other.Topic.Name == d.Topic.Name && other.Topic.ID != d.Topic.ID
	}
	if slices.ContainsFunc(view.DeletedTopics(), isNamesake) {
		return line.With("--id", deletedID(d))
	}
	return line
}

func undeleteNotes(v *visit, view *state.View, d *state.DeletedTopic) []note {
	n := note{Text: "It can be undeleted until " + expiryOf(view, d) + ":", Command: undeleteCommand(view, d).String()}
	if v.changes {
		n.Link = pageLink{"Undelete it", undeleteLink(d).Link}
	}
	return []note{n}
}

// unknownTopic returns the error for a topic that does not exist, with the ways to get it back.
func unknownTopic(v *visit, name string) error {
	e := &notedError{pageError: &pageError{http.StatusNotFound, "Unknown topic " + name, "It may have been deleted."}}
	for _, d := range deletedTopics(v) {
		if d.Topic.Name == name {
			e.text, e.notes = "It was deleted.", append(e.notes, undeleteNotes(v, v.view, d)...)
		}
	}
	if v.mayDescribeCluster() && v.node.BackupStatus().State != backupapi.Off {
		e.notes = append(e.notes, note{Text: "If a recovery point has it, this command restores it from the backup:",
			Command: shell.Barnabas("topic restore", name).String()})
	}
	return e
}

// listDeletedTopics is the equivalent of `barnabas topic undelete` without a topic.
func listDeletedTopics(v *visit) *list[*state.DeletedTopic] {
	type row = *state.DeletedTopic
	sizes := map[id.TopicID]total{}
	l := newList(v, "deleted-", "Deleted topics", deletedTopics(v), func(d *row) string { return (*d).Topic.Name }, append([]column[row]{
		{name: "Topic", render: func(d *row) cell { return text((*d).Topic.Name) }},
		{name: "Partitions", class: "n wide", render: func(d *row) cell { return text(number((*d).Topic.Partitions)) }},
		{name: "Size", help: "Total of all replicas", class: "n", render: func(d *row) cell { return text(sizes[(*d).Topic.ID].Bytes()) }},
		{name: "Deleted", class: "n wide", render: func(d *row) cell { return text(v.since((*d).DeletedMs) + " ago") }},
		{name: "Expires", render: func(d *row) cell { return text(expiryOf(v.view, *d)) }},
	}, actionColumn(v, func(d *row) cell { return cell{undeleteLink(*d)} })...))
	if len(l.Rows) == 0 {
		return l
	}
	var shown []id.TopicID
	for _, d := range l.Rows {
		shown = append(shown, d.Topic.ID)
	}
	sums, complete := v.node.DeletedBytes(v.Context(), shown)
	for i, topic := range shown {
		sizes[topic] = total{sum: sums[i], missing: !complete}
	}
	return l
}

// undeleteName is a constant, because links to undeleteTopic from unknownTopic would be an initialization cycle.
const undeleteName = "undelete-topic"

var undeleteTopic = change{name: undeleteName, title: "Undelete a topic",
	up: func(formValues) pageLink { return pageLink{"Topics", link("topics")} },
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{topicInput(s), {Name: "id", Value: s.get("id"), Given: true, Optional: true}}, nil
	},
	plan: planUndelete}

func planUndelete(v *visit, s formValues) (*plan, error) {
	name := s.get("topic")
	namesake, replaces := v.view.Topic(name)
	if err := authorizeUndelete(v, name, replaces); err != nil {
		return nil, err
	}
	d, err := findDeleted(v, name, s.get("id"))
	if err != nil {
		return nil, err
	}
	p := &plan{
		Command: command{line: undeleteCommand(v.view, d)},
		Button:  "Undelete the topic " + name,
		Done:    "The topic " + name + " was undeleted.",
		Next:    pageLink{"Open the topic", link("topics", name)},
		basis:   []any{d.Topic.ID, d.Complete()},
	}
	if !d.Complete() {
		p.Warnings = append(p.Warnings, "Some of its partitions no longer have a replica with all committed records.")
	}
	if replaces {
		records := countRecords(v, namesake, request.Latest)
		p.Warnings = append(p.Warnings, fmt.Sprintf("A new topic has taken the name. It will be deleted, with %s, "+
			"and can itself be undeleted for at least an hour.", describeRecords(records)))
		p.Destroys, p.Button, p.Command.line = true, "Replace the topic "+name, p.Command.line.Flag("--replace")
		p.basis = append(p.basis, namesake.ID, magnitude(records.sum))
		if err := addActiveClients(v, namesake, p); err != nil {
			return nil, err
		}
	}
	return p.withDryRun(func(trial bool) error {
		offsets, err := v.node.UndeleteTopic(v.Context(), name, deletedID(d), replaces, trial)
		if errors.Is(err, context.DeadlineExceeded) {
			return &requestError{v.node.Self(), err}
		}
		p.Does = fmt.Sprintf("This restores the topic %s, which was deleted %s ago, with its records, its settings and %s.",
			name, v.since(d.DeletedMs), display.Count(int(offsets), "group offset"))
		return err
	}), nil
}

// authorizeUndelete applies the rules of the admin API, since no broker authorizes an undelete.
func authorizeUndelete(v *visit, name string, replaces bool) error {
	isLocal := v.OnHost && !v.Forwarded
	if v.Authorizer == nil && !isLocal {
		v.Refused("without an authorizer, only the node's host may undelete topics")
		return &notedError{
			&pageError{http.StatusForbidden, "Access denied", "Without an authorizer, topics can be undeleted only from a node's host."},
			[]note{{Text: "Run this command there:", Command: shell.Barnabas("topic undelete", name).String()}},
		}
	}
	needs := []acl.Need{acl.OnCluster(acl.Alter)}
	if replaces {
		needs = append(needs, acl.Need{Operation: acl.Delete, Type: acl.Topic, Name: name})
	}
	for _, need := range needs {
		if !v.May(v.view, need) {
			return forbidden(v, need)
		}
	}
	return nil
}

// findDeleted returns the deleted topic with a name. id may be empty if only one had that name.
func findDeleted(v *visit, name, id string) (*state.DeletedTopic, error) {
	found := slices.DeleteFunc(v.view.DeletedTopics(), func(d *state.DeletedTopic) bool {
		isOtherID := id != "" && deletedID(d) != id
		return d.Topic.Name != name || isOtherID
	})
	switch len(found) {
	case 0:
		return nil, errors.New("the topic is not within its delete delay: it was undeleted already, or the delay has ended")
	case 1:
		return found[0], nil
	}
	return nil, errors.New("several deleted topics had this name: choose one in the list of topics")
}
