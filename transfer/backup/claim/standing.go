package claim

// Standing is a cluster's relation to a prefix.
type Standing int

// The standings.
const (
	Owned      Standing = iota // the latest claim is the cluster's
	Claimable                  // the cluster may create the next claim
	TakingOver                 // the cluster claimed the prefix for a restore that is not applied yet
	Foreign                    // another cluster owns the prefix
)

// Decide compares the latest claim with a cluster's identity. self.Generation is the generation
// in the cluster's metadata. For Claimable it also returns the claim to create.
func Decide(latest, self Claim) (Standing, Claim) {
	next := self
	next.Generation = max(latest.Generation, self.Generation) + 1
	next.Since = next.Generation
	switch {
	case latest.Generation == 0:
		return Claimable, next
	case latest.ClusterID != self.ClusterID || latest.Recovery > self.Recovery:
		// The owner is another cluster, or has been through a later metadata recovery than this one.
		return Foreign, Claim{}
	case latest.Owner == "" && latest.Generation <= self.Generation: // other objects may be lost too
		return Claimable, next
	case latest.Owner != self.Owner && (latest.TakeOver || latest.Reclaimed || latest.Recovery == self.Recovery):
		// A different token is acceptable only in an ordinary claim from before this cluster's recovery,
		// because the recovered metadata may predate the token.
		return Foreign, Claim{}
	case latest.TakeOver && latest.Generation > self.Generation:
		return TakingOver, Claim{}
	case latest.Generation < self.Generation: // the cluster has used another store meanwhile
		return Claimable, next
	case latest.Recovery < self.Recovery: // depose the original, in case it still runs
		next.Since = latest.Since
		return Claimable, next
	}
	return Owned, Claim{}
}
