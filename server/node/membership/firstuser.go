package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka"
)

// initialUserPause is the retry delay while the initial user cannot be created.
const initialUserPause = time.Second

var errHasUsers = errors.New("the cluster has a SCRAM user already")

// IsSCRAM reports whether a SASL mechanism uses the credentials that the metadata stores under its name.
func IsSCRAM(mechanism string) bool { return strings.HasPrefix(mechanism, "SCRAM-") }

// HasSCRAMUser reports whether any user has SCRAM credentials. A user may have only quotas.
func HasSCRAMUser(v *state.View) (found bool) {
	v.Configs("users", func(c *state.Config) bool {
		found = slices.ContainsFunc(c.Entries, func(e state.KV) bool { return IsSCRAM(e.Name) })
		return !found
	})
	return found
}

// LockedOut reports whether no client can authenticate: every listener accepts only SCRAM, and the
// cluster has no SCRAM user.
func (mm *Manager) LockedOut() bool {
	for _, l := range mm.Config.Listeners {
		if l.SASL == nil || slices.ContainsFunc(l.SASL.Mechanisms, func(m string) bool { return !IsSCRAM(m) }) {
			return false
		}
	}
	return !HasSCRAMUser(mm.Raft.View())
}

// InitialUserProblem explains why barnabas.initial.user is still to be created, or returns "".
func (mm *Manager) InitialUserProblem() string { return mm.initialUser.Text() }

// CreateInitialUser implements barnabas.initial.user. It never changes a cluster that has a SCRAM
// user, so a restart neither resets a password nor brings back a user that another has replaced.
func (mm *Manager) CreateInitialUser(ctx context.Context) error {
	user := mm.Config.InitialUser
	if user == "" || mm.Life.Await(ctx, mm.Life.Registered) != nil {
		return nil
	}
	for !HasSCRAMUser(mm.Raft.View()) {
		password, err := readPassword(mm.Config.InitialPasswordFile)
		if err == nil {
			err = mm.addFirstUser(ctx, user, password)
		}
		if err == nil || HasSCRAMUser(mm.Raft.View()) { // another node may have been faster
			break
		}
		mm.initialUser.Set(fmt.Sprintf("cannot create the initial user %s: %v", user, err))
		if !clock.Sleep(ctx, initialUserPause) {
			return nil
		}
	}
	mm.initialUser.Set("")
	return nil
}

func readPassword(file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", fmt.Errorf("barnabas.initial.user.password.file: %w", err)
	}
	line, _, _ := strings.Cut(text, "\n")
	if line == "" {
		return "", fmt.Errorf("barnabas.initial.user.password.file: %s has no password on its first line", file)
	}
	return line, nil
}

// addFirstUser creates a user unless the cluster has one.
func (mm *Manager) addFirstUser(ctx context.Context, user, password string) error {
	// A stale view could hide existing users. Propose waits for the registration and the local apply.
	if _, err := mm.Raft.Proposer.Propose(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}); err != nil {
		return err
	}
	v := mm.Raft.View()
	if HasSCRAMUser(v) {
		return errHasUsers
	}
	cmd, err := kafka.NewUser(user, password)
	if err != nil {
		return err
	}
	// The write is conditional, so that a delayed one cannot replace a password that was set since.
	set := cmd.GetSetConfig()
	if row, exists := v.Config(set.Type, set.Name); exists {
		set.ZnodeVersion = row.Stat.Version
	} else {
		set.CreateOnly = true
	}
	res, err := mm.Raft.Proposer.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	if res.Code != statepb.Code_OK {
		return errors.New(res.Text)
	}
	mm.Log.Info("created the first SCRAM user", "user", user)
	return nil
}
