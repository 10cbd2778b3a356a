package backend

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// strictTransport rejects two responses of a misrouting proxy that the library would take as proof
// that objects are gone: a 404 that is not an S3 error, and a web page in place of a listing.
type strictTransport struct{ http.RoundTripper }

func (t strictTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusNotFound:
		return requireElement(resp, "<Error")
	case resp.StatusCode == http.StatusOK && req.URL.Query().Has("list-type"):
		return requireElement(resp, "<List")
	}
	return resp, nil
}

// requireElement returns resp if an XML tag appears near the start of its body.
func requireElement(resp *http.Response, tag string) (*http.Response, error) {
	head, err := io.ReadAll(io.LimitReader(resp.Body, 1024))
	if err == nil && !bytes.Contains(head, []byte(tag)) {
		err = &store.Error{Class: store.ErrUnavailable, Err: fmt.Errorf("the response with status %d is not from an S3 API", resp.StatusCode),
			Remedy: "check the endpoint in object.storage.url, and any proxy in front of the store"}
	}
	if err != nil {
		resp.Body.Close()
		return nil, err
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), resp.Body), resp.Body}
	return resp, nil
}
