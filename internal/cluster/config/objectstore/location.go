package objectstore

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// Location is a parsed object.storage.url. Either Dir or Bucket is set.
type Location struct {
	Dir string // absolute

	Bucket     string
	Prefix     string // empty, or ends with a slash
	Endpoint   string // host or host:port; empty for AWS
	Plaintext  bool   // the endpoint uses HTTP
	Region     string // set if Endpoint is empty
	Addressing string // "path", "virtual", or empty to choose by endpoint
}

// String returns the URL without its parameters and trailing slash.
func (l Location) String() string {
	if l.Dir != "" {
		return FileURL(l.Dir)
	}
	return strings.TrimSuffix("s3://"+l.Bucket+"/"+l.Prefix, "/")
}

// FileURL returns the URL of an absolute directory.
func FileURL(dir string) string {
	u := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(dir), "/")}
	return u.String()
}

const urlForms = "write file:///DIRECTORY, s3://BUCKET/PREFIX?region=REGION or s3://BUCKET/PREFIX?endpoint=https://HOST:PORT"

var (
	bucketName = lazyregexp.New(`^[A-Za-z0-9][\w.-]{1,61}[A-Za-z0-9]$`)
	regionName = lazyregexp.New(`^[\w.-]+$`)

	errCredentialsInURL = errors.New("must not contain credentials: set object.storage.access.key.id and object.storage.secret.access.key")
)

// ParseLocation parses an object.storage.url. Its errors do not quote the URL, in which users may
// have put a secret.
func ParseLocation(text string) (Location, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Fragment != "":
		return Location{}, errors.New("is not a valid URL: " + urlForms)
	case u.User != nil:
		return Location{}, errCredentialsInURL
	case u.Scheme == "file":
		return parseDirectory(u)
	case u.Scheme == "s3":
		return parseBucket(u)
	}
	return Location{}, errors.New("has no supported scheme: " + urlForms)
}

func parseDirectory(u *url.URL) (Location, error) {
	dir := filepath.FromSlash(u.Path)
	if dir != "" && filepath.VolumeName(dir[1:]) != "" { // file:///C:/backup
		dir = dir[1:]
	}
	if u.Host != "" && u.Host != "localhost" || !filepath.IsAbs(dir) {
		return Location{}, errors.New("needs an absolute path after three slashes, such as file:///mnt/backup")
	}
	if u.RawQuery != "" {
		return Location{}, errors.New("takes no parameters with file://: remove them")
	}
	return Location{Dir: filepath.Clean(dir)}, nil
}

func parseBucket(u *url.URL) (Location, error) {
	if !bucketName.MatchString(u.Host) || strings.Contains(u.Host, "..") {
		return Location{}, errors.New("needs a bucket name of 3 to 63 letters, digits, dots and hyphens: " + urlForms)
	}
	l := Location{Bucket: u.Host}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		l.Prefix = prefix + "/"
		if slices.ContainsFunc(strings.Split(prefix, "/"), func(name string) bool { return strings.Trim(name, ".") == "" }) {
			return Location{}, errors.New(`has a prefix with an empty, "." or ".." component: remove it`)
		}
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Location{}, errors.New("has malformed parameters: write them as ?NAME=VALUE&NAME=VALUE")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if len(query[name]) > 1 {
			return Location{}, fmt.Errorf("has the parameter %q twice: remove one", name)
		}
		if err := l.setParameter(name, query.Get(name)); err != nil {
			return Location{}, err
		}
	}
	if l.Endpoint == "" && l.Region == "" {
		return Location{}, errors.New("does not say where the bucket is: add ?region=REGION for AWS, or ?endpoint=https://HOST:PORT for another store")
	}
	return l, nil
}

func (l *Location) setParameter(name, value string) error {
	switch name {
	case "endpoint":
		return l.setEndpoint(value)
	case "region":
		if l.Region = value; !regionName.MatchString(value) {
			return errors.New("has an invalid region: write one such as eu-west-1")
		}
	case "addressing":
		if l.Addressing = value; value != "path" && value != "virtual" {
			return errors.New("has an invalid addressing style: write path or virtual")
		}
	default:
		return fmt.Errorf("has the unknown parameter %q: use endpoint, region or addressing", name)
	}
	return nil
}

func (l *Location) setEndpoint(text string) error {
	invalid := errors.New("has an invalid endpoint: write https://HOST:PORT or http://HOST:PORT, without a path")
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || len(u.Path) > 1 || u.RawQuery != "" {
		return invalid
	}
	if _, err := strconv.ParseUint(u.Port(), 10, 16); err != nil && u.Port() != "" {
		return invalid
	}
	if u.User != nil {
		return errCredentialsInURL
	}
	l.Endpoint, l.Plaintext = u.Host, u.Scheme == "http"
	return nil
}
