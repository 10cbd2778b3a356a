package kafkameta

// Defaults returns the settings of a cluster that was adopted from the release with an empty configuration.
func (r Release) Defaults() map[string]string {
	values := map[string]string{}
	for _, d := range KeptDefaults(r, nil) {
		values[d.Key] = d.Value
	}
	return values
}
