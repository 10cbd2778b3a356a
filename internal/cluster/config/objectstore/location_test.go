package objectstore

import (
	"strings"
	"testing"
)

func TestParseLocation(t *testing.T) {
	for text, want := range map[string]Location{
		"file:///mnt/back%20ups/":                               {Dir: "/mnt/back ups"},
		"file://localhost/mnt":                                  {Dir: "/mnt"},
		FileURL("/mnt/a#b?c%"):                                  {Dir: "/mnt/a#b?c%"},
		"s3://logs?region=eu-west-1":                            {Bucket: "logs", Region: "eu-west-1"},
		"s3://logs/a/b/?endpoint=http://[::1]:9000/":            {Bucket: "logs", Prefix: "a/b/", Endpoint: "[::1]:9000", Plaintext: true},
		"s3://logs/a?endpoint=https://store&addressing=virtual": {Bucket: "logs", Prefix: "a/", Endpoint: "store", Addressing: "virtual"},
	} {
		if got, err := ParseLocation(text); got != want || err != nil {
			t.Errorf("%s: %#v, %v, want %#v", text, got, err, want)
		}
	}
}

func TestInvalidLocationsAreExplainedWithoutSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"/mnt/backup":                           "file:///DIRECTORY",
		"gs://logs":                             "no supported scheme",
		"file://mnt/backup":                     "three slashes",
		"file:backup":                           "three slashes",
		"file:///mnt?region=r":                  "no parameters",
		"s3://store:9000/logs":                  "bucket name",
		"s3://logs/a":                           "?region=REGION",
		"s3://logs/a/../b?region=r":             "component",
		"s3://logs?region=":                     "invalid region",
		"s3://logs?region=a&region=b":           "twice",
		"s3://logs?region=a;endpoint=b":         "malformed",
		"s3://logs?region=r&addressing=dns":     "path or virtual",
		"s3://logs?endpoint=store:9000":         "invalid endpoint",
		"s3://logs?endpoint=http://store:99999": "invalid endpoint",
		"s3://logs?endpoint=http://store/logs":  "without a path",
		"s3://logs?region=r&secret=hunter2":     "unknown parameter",
		"s3://key:hunter2@logs?region=r":        "credentials",
		"s3://key:hunter2/x@logs?region=r":      "not a valid URL",
		"s3://logs?endpoint=http://k:hunter2@h": "credentials",
	} {
		if _, err := ParseLocation(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want an error with %q", text, err, want)
		}
	}
}
