package statepb

// Deprecated: use Placeholder.
type PoolMember = Placeholder

// Deprecated: use Code_OUT_OF_ORDER_SEQUENCE.
const Code_LANE_GAP = Code_OUT_OF_ORDER_SEQUENCE

// Deprecated: use Code_STALE_BROKER_EPOCH.
const Code_LANE_ENDED = Code_STALE_BROKER_EPOCH

// Deprecated: use Command.GetBrokerEpoch.
func (x *Command) GetLane() uint64 { return x.GetBrokerEpoch() }

// Deprecated: use PublishGeneration.GetPlaceholders.
func (x *PublishGeneration) GetPool() []*Placeholder { return x.GetPlaceholders() }
