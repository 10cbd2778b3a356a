package journal

// UseCache is useCache for the tests that import package log.
func (j *Journal) UseCache() { (&disk{Journal: j}).useCache() }
