package claim

import (
	"context"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// ChallengeKey is the key of the latest Challenge.
	ChallengeKey = "challenge"

	challengeKind format.Kind = "challenge"
)

// Challenge asks the owner of a generation to prove that it is running. It passes through the store,
// because a copy of a cluster may have no route to the original, and an idle owner writes nothing else.
type Challenge struct {
	Generation int64  `json:"generation"`
	Nonce      string `json:"nonce"`
	Answered   bool   `json:"answered,omitempty"`
}

// ReadChallenge returns the latest challenge, or the zero Challenge if there is none.
func ReadChallenge(ctx context.Context, s store.Store) (Challenge, error) {
	var c *Challenge
	data, err := s.Get(ctx, ChallengeKey)
	if err == nil {
		c, err = format.Decode[Challenge](challengeKind, data)
	}
	if format.IsLost(err) {
		return Challenge{}, nil
	} else if err != nil {
		return Challenge{}, err
	}
	return *c, nil
}

// WriteChallenge replaces the latest challenge.
func WriteChallenge(ctx context.Context, s store.Store, c Challenge) error {
	data, err := format.Encode(challengeKind, c)
	if err != nil {
		return err
	}
	return s.Put(ctx, ChallengeKey, data)
}
