package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	registryWait   = 2 * time.Second // for a schema and all its references
	maxSchemaBytes = 1 << 20         // per response, and per schema with its references
	maxParts       = 64              // per schema with its references
)

// part is one schema as the Schema Registry returns it.
type part struct {
	Schema, SchemaType string
	References         []struct {
		Name, Subject string
		Version       int
	}
	name string // the name used in references
}

// parts is a schema and its transitive references in dependency order, with the root last.
type parts []part

func (all parts) index(name string) int {
	return slices.IndexFunc(all, func(p part) bool { return p.name == name })
}

func (all parts) read(name string) (string, error) {
	if i := all.index(name); i >= 0 {
		return all[i].Schema, nil
	}
	return "", fmt.Errorf("%s is not among the references", name)
}

func (s *Schemas) fromRegistry(ctx context.Context, id uint32) (_ decoder, size int, _ error) {
	name := fmt.Sprint("schema ", id)
	asking, cancel := context.WithTimeout(ctx, registryWait)
	defer cancel()
	all, err := s.gather(asking, nil, name, fmt.Sprint("/schemas/ids/", id), maxParts)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot fetch %s from the Schema Registry: %w", name, err)
	}
	decode, err := all.decoder(ctx, name)
	return decode, all.size(), err
}

func (all parts) size() (n int) {
	for _, p := range all {
		n += len(p.Schema)
	}
	return n
}

func (all parts) decoder(ctx context.Context, name string) (decoder, error) {
	switch all[len(all)-1].SchemaType {
	case "JSON":
		return func(p []byte) ([]byte, error) { return p, nil }, nil
	case "PROTOBUF":
		messages, err := compile(ctx, name, all.read)
		if err != nil {
			return nil, err
		}
		return func(p []byte) ([]byte, error) { return decodeIndexed(messages, p) }, nil
	}
	// The registry omits the type of an Avro schema.
	var texts []string
	for _, p := range all {
		texts = append(texts, p.Schema)
	}
	return avroDecoder(texts...)
}

// gather fetches a schema and appends it to all, after its references.
// most is maxParts less the schemas that wait for this one, so it also ends a cycle of references.
func (s *Schemas) gather(ctx context.Context, all parts, name, path string, most int) (parts, error) {
	if all.index(name) >= 0 {
		return all, nil
	}
	if len(all) >= most {
		return nil, errors.New("too many schema references")
	}
	p := part{name: name}
	err := s.get(ctx, path, &p)
	for _, r := range p.References {
		if err == nil {
			all, err = s.gather(ctx, all, r.Name, fmt.Sprintf("/subjects/%s/versions/%d", url.PathEscape(r.Subject), r.Version), most-1)
		}
	}
	if all = append(all, p); all.size() > maxSchemaBytes {
		return nil, errors.New("the schema is too large")
	}
	return all, err
}

// get fetches one schema. Its errors omit the URL, because console users see them.
func (s *Schemas) get(ctx context.Context, path string, into *part) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(s.cfg.Registry, "/")+path, nil)
	if err != nil {
		return errors.New("invalid registry URL")
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return errors.Unwrap(err) // strips the *url.Error
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxSchemaBytes)).Decode(into)
}
