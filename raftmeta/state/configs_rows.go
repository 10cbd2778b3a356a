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

func (c *Config) encode(e *enc) {
	e.str(1, c.Type)
	e.str(2, c.Name)
	pairs(e, 3, c.Entries)
	e.sub(4, c.Stat.encode)
}

func (c *Config) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			c.Type = d.str()
		case 2:
			c.Name = d.str()
		case 3:
			c.Entries = append(c.Entries, decPair(d))
		case 4:
			d.sub(c.Stat.decode)
		default:
			d.unknown()
		}
	}
}
