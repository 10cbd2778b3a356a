package adminops

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var _ adminapi.Recoverer = (*API)(nil)

// proposeForAdmin returns a rejection as an error.
func (ap *API) proposeForAdmin(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	res, err := ap.Proposer.Propose(ctx, c)
	if err == nil && res.Code != statepb.Code_OK {
		err = errors.New(res.Text)
	}
	return res, err
}

// latestView includes everything committed before the call, and a current cluster clock.
func (ap *API) latestView(ctx context.Context) (*state.View, error) {
	_, err := ap.proposeForAdmin(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return ap.Raft.View(), err
}

func describeDeleted(v *state.View) []adminapi.DeletedTopic {
	all := []adminapi.DeletedTopic{}
	for _, t := range v.DeletedTopics() {
		all = append(all, adminapi.DeletedTopic{
			Name:       t.Topic.Name,
			ID:         base64.RawURLEncoding.EncodeToString(t.Topic.ID[:]),
			Partitions: t.Topic.Partitions,
			Deleted:    time.UnixMilli(t.DeletedMs),
			// ExpiresMs is on the cluster clock, so the remaining time is added to the date.
			Expires:  time.UnixMilli(v.WallMs() + t.ExpiresMs - v.ClockMs()),
			Complete: t.Complete(),
		})
	}
	return all
}

// DeletedTopics implements adminapi.Recoverer.
func (ap *API) DeletedTopics(ctx context.Context) (adminapi.DeletedTopics, error) {
	v, err := ap.latestView(ctx)
	return adminapi.DeletedTopics{Topics: describeDeleted(v)}, err
}

// restoreAdvice continues an error of Undelete with the way back that remains, if there is a backup.
func (ap *API) restoreAdvice(topic string) string {
	if ap.Archive.Status().State == backupapi.Off {
		return ""
	}
	return "; if a recovery point has the topic, " + shell.Barnabas("topic restore", topic).Code() + " restores it from the backup"
}

// Undelete implements adminapi.Recoverer.
func (ap *API) Undelete(ctx context.Context, req adminapi.UndeleteRequest) (done adminapi.Undeleted, err error) {
	deleted, err := ap.DeletedTopics(ctx)
	found := slices.DeleteFunc(deleted.Topics, func(t adminapi.DeletedTopic) bool {
		return t.Name != req.Name || req.ID != "" && t.ID != req.ID
	})
	switch {
	case err != nil:
		return done, err
	case len(found) == 0:
		return done, errors.New("no such topic is within its delete delay (file.delete.delay.ms): " +
			"`barnabas topic undelete` lists those that are" + ap.restoreAdvice(req.Name))
	case len(found) > 1:
		return done, fmt.Errorf("%d deleted topics had this name: list them with `barnabas topic undelete`, and select one with --id", len(found))
	case req.Replace:
		if err := ap.Brokers.CheckDeletion(ctx); err != nil {
			return done, fmt.Errorf("--replace deletes a topic, but %w", err)
		}
	}
	topicID, err := base64.RawURLEncoding.DecodeString(found[0].ID)
	if err != nil {
		return done, err
	}
	v := ap.Raft.View()
	done = adminapi.Undeleted{ID: found[0].ID, Partitions: found[0].Partitions}
	if t, taken := v.Topic(req.Name); taken {
		done.Replaced = &adminapi.ReplacedTopic{ID: base64.RawURLEncoding.EncodeToString(t.ID[:]), Partitions: t.Partitions}
	}
	undelete := &statepb.UndeleteTopic{TopicId: topicID, Replace: req.Replace, Most: ap.Brokers.Config().Topics.MaxPartitions}
	cmd := &statepb.Command{Body: &statepb.Command_UndeleteTopic{UndeleteTopic: undelete}}
	var res *statepb.Result
	// A dry run applies the command to a private copy of the view.
	if req.DryRun {
		if res = v.Rehearse().Do(0, cmd); res.Code != statepb.Code_OK {
			err = errors.New(res.Text)
		}
	} else {
		res, err = ap.proposeForAdmin(ctx, cmd)
	}
	done.Offsets = res.GetValue()
	return done, err
}
