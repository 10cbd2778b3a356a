package audit

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Filter selects changes. Its zero values select all.
type Filter struct {
	Since, Until time.Time // both inclusive
	Principal    string
	ResourceType string
	Resource     string
	Limit        int
}

// SetResource parses TYPE or TYPE:NAME.
func (f *Filter) SetResource(text string) error {
	f.ResourceType, f.Resource, _ = strings.Cut(text, ":")
	if text != "" && !slices.Contains(state.AuditResourceTypes, f.ResourceType) {
		return fmt.Errorf("%q is not a type of resource: use TYPE or TYPE:NAME, where TYPE is one of %s",
			state.Clip(f.ResourceType), strings.Join(state.AuditResourceTypes, ", "))
	}
	return nil
}

// selectsResource also selects what belongs to a named resource: the literal ACLs of a topic or group, the offsets
// in a topic, the settings for all brokers, and the quotas of a user.
func (f *Filter) selectsResource(e *state.AuditEntry) bool {
	is := func(resourceType, name string) bool {
		return e.Change.ResourceType == resourceType && e.Change.Resource == name
	}
	switch {
	case f.Resource == "":
		return f.ResourceType == "" || f.ResourceType == e.Change.ResourceType
	case is(f.ResourceType, f.Resource):
		return true
	}
	switch f.ResourceType {
	case state.AuditTopic:
		return e.Change.Topic == f.Resource || is(state.AuditACL, "Topic:"+f.Resource)
	case state.AuditGroup:
		return is(state.AuditACL, "Group:"+f.Resource)
	case state.AuditBroker:
		return is(state.AuditBroker, state.AllBrokers)
	case state.AuditUser:
		return is(state.AuditQuota, "user="+f.Resource)
	}
	return false
}

func (f *Filter) selectsTime(e *state.AuditEntry) bool {
	at := time.UnixMilli(e.WallMs)
	isLate := !f.Until.IsZero() && at.After(f.Until)
	return !at.Before(f.Since) && !isLate
}

// selectsPrincipal accepts a user's name without "User:", too.
func (f *Filter) selectsPrincipal(principal string) bool {
	return f.Principal == "" || principal == f.Principal || principal == "User:"+f.Principal
}

// Reader is a client that asks for the history.
type Reader struct {
	View *state.View
	May  func(acl.Need) bool
}

// List returns the changes that the filter selects, as far as the reader may see them.
func (r Reader) List(f Filter) adminapi.Changes {
	all := adminapi.Changes{Changes: []adminapi.Change{}, Stored: r.View.Level() >= state.AuditLevel, LimitBytes: state.MaxAuditBytes}
	if dropped, latestMs := r.View.AuditDropped(); dropped > 0 {
		all.Dropped, all.DroppedUntil = dropped, time.UnixMilli(latestMs).UTC()
	}
	var entries []*state.AuditEntry
	r.View.AuditEntries(func(e *state.AuditEntry) bool {
		if f.selectsTime(e) && f.selectsResource(e) {
			entries = append(entries, e)
		}
		return true
	})
	for _, e := range slices.Backward(entries) {
		c, visible := r.show(e)
		switch {
		case !visible, !f.selectsPrincipal(c.Principal): // after show, so that a filter reveals no author
		case f.Limit > 0 && len(all.Changes) == f.Limit:
			all.More++
		default:
			all.Changes = append(all.Changes, c)
		}
	}
	return all
}

// show removes what the console's other pages would not show the reader. Like clients' names and addresses there,
// authors need Describe on the cluster.
func (r Reader) show(e *state.AuditEntry) (c adminapi.Change, visible bool) {
	describesCluster := r.May(acl.OnCluster(acl.Describe))
	mayDescribe := func(typ kmsg.ACLResourceType, name string) bool {
		return r.May(acl.Need{Operation: acl.Describe, Type: typ, Name: name})
	}
	name, settings := e.Change.Resource, acl.OnCluster(acl.DescribeConfigs)
	switch e.Change.ResourceType {
	case state.AuditTopic:
		_, exists := r.View.Topic(name)
		isListed := exists || describesCluster // as for deleted topics
		visible = isListed && mayDescribe(acl.Topic, name)
		settings.Type, settings.Name = acl.Topic, name
	case state.AuditGroup:
		visible = mayDescribe(acl.Group, name)
		settings.Type, settings.Name = acl.Group, name
	case state.AuditTransaction:
		visible = mayDescribe(acl.TransactionalID, name)
	case state.AuditToken:
		visible = describesCluster && mayDescribe(acl.DelegationToken, name)
	default:
		visible = describesCluster
	}
	hidesTopic := e.Change.Topic != "" && !mayDescribe(acl.Topic, e.Change.Topic)
	if !visible || hidesTopic {
		return c, false
	}
	c = describe(e, r.May(settings))
	if !describesCluster {
		c.Principal, c.Address, c.Client = "", "", ""
	}
	hadOnlySettings := len(c.Values) == 0 && len(e.Change.Values) > 0
	return c, !hadOnlySettings
}
