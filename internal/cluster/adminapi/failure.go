package adminapi

// Failure is the response to a request that failed.
type Failure struct {
	Error string `json:"error"`
}
