package config

import (
	"reflect"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// SameEffect reports whether a node behaves alike with both configurations, whichever keys led to them.
func (c Config) SameEffect(other Config) bool {
	return equal(reflect.ValueOf(c.effect()), reflect.ValueOf(other.effect()))
}

// shareSessionsKey has neither a field nor a definition in package setting.
const shareSessionsKey = "group.share.max.share.sessions"

// effect is the part of a Config that decides what a node does.
type effect struct {
	fields Config
	// byKey has the settings that components may look up by their key, because they have no field.
	byKey map[string]string
}

func (c Config) effect() effect {
	byKey := map[string]string{}
	for _, s := range c.Settings {
		// A setting with synonyms has a field, which holds the value of the one that wins.
		def := setting.InFile()[s.Name]
		hasNoSynonym := def != nil && def.File.Coarser == nil
		if hasNoSynonym || s.Name == shareSessionsKey {
			byKey[s.Name] = s.Value
		}
	}
	c.Notes, c.Settings, c.Providers, c.input = nil, nil, nil, nil
	return effect{c, byKey}
}

// equal is reflect.DeepEqual for acyclic values of one type, except that a function equals itself. Rules for
// principal names contain functions.
func equal(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() {
		return a.IsValid() == b.IsValid()
	}
	switch a.Kind() {
	case reflect.Func:
		return a.Pointer() == b.Pointer()
	case reflect.Pointer:
		return equal(a.Elem(), b.Elem())
	case reflect.Struct:
		return allEqual(a.NumField(), a.Field, b.Field)
	case reflect.Slice:
		return a.Len() == b.Len() && allEqual(a.Len(), a.Index, b.Index)
	case reflect.Map:
		keys := a.MapKeys()
		valuesOf := func(m reflect.Value) func(int) reflect.Value {
			return func(i int) reflect.Value { return m.MapIndex(keys[i]) }
		}
		return a.Len() == b.Len() && allEqual(len(keys), valuesOf(a), valuesOf(b))
	}
	return a.Equal(b)
}

func allEqual(n int, a, b func(int) reflect.Value) bool {
	for i := range n {
		if !equal(a(i), b(i)) {
			return false
		}
	}
	return true
}
