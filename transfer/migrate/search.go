package migrate

import "github.com/barnabas-mq/barnabas/transfer/migrate/adoption"

type (
	// Search finds the running server that a configuration file describes.
	Search = adoption.Search
	// Sighting is the result of a Search.
	Sighting = adoption.Sighting
)
