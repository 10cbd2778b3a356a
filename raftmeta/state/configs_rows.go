package state

// KV is one configuration entry.
type KV struct{ Name, Value string }

// Config is the dynamic configuration of one entity; it may precede its topic (old tools write it first).
type Config struct {
	Type, Name string
	Entries    []KV // sorted by name
	Stat       Stat
}

// Get returns an entry's value. A nil Config has no entries.
func (c *Config) Get(name string) (string, bool) {
	if c == nil {
		return "", false
	}
	for _, kv := range c.Entries {
		if kv.Name == name {
			return kv.Value, true
		}
	}
	return "", false
}
