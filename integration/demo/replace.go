package main

import (
	"context"
	"slices"
)

// replaceMember starts a new consumer and then stops the first, as a rolling deploy does. It returns how
// many of the others rebalanced, which shows in their owner znodes.
func (d *demo) replaceMember(ctx context.Context) (interrupted int, err error) {
	size := d.options.members
	before, err := d.waitSettled(ctx, size)
	if err != nil {
		return 0, err
	}
	if err := d.startMember(ctx, size); err != nil {
		return 0, err
	}
	if _, err := d.waitSettled(ctx, size+1); err != nil {
		return 0, err
	}
	old := d.members[0]
	d.members = d.members[1:]
	if err := stop(old); err != nil {
		return 0, err
	}
	after, err := d.waitSettled(ctx, size)
	for member, claims := range after {
		if before[member] != nil && !slices.Equal(before[member], claims) {
			interrupted++
		}
	}
	return interrupted, err
}
