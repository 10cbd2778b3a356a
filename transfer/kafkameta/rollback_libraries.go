package kafkameta

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// LibraryRestart is a kind of client library that cannot continue on Kafka without a restart.
type LibraryRestart struct {
	Kind string // the advice if the clients are not known
	// Clients is the advice that a list of clients completes.
	Clients string
	// Lasting means that a restart alone does not help, so clients that are not running are affected too.
	Lasting bool
	// Matches takes the name and version that a client has reported (KIP-511), separated by a space.
	Matches func(library string) bool
}

// LibraryRestarts returns the kinds of library that a rollback to a release affects.
func LibraryRestarts(release Release) []LibraryRestart {
	const disconnects = "can disconnect permanently when a starting Kafka lists no brokers"
	kinds := []LibraryRestart{{
		Kind:    "clients that keep the API versions or topic ids they learned from barnabas, such as franz-go",
		Clients: "these clients of franz-go, which keeps the API versions and topic ids it learned from barnabas",
		Matches: isFranzGo,
	}, {
		Kind:    "clients of librdkafka 2.10 and later, once Kafka serves: they " + disconnects,
		Clients: "once Kafka serves, these clients of librdkafka 2.10 and later, which " + disconnects,
		Matches: func(library string) bool { return isAtLeast(librdkafkaVersion, library, 2, 10) },
	}}
	if release.Before("2.1") {
		kinds = append(kinds, LibraryRestart{
			Kind:    fmt.Sprintf("clients that need a newer broker than %s, such as Java 4.0 and later, with an older library", release),
			Clients: fmt.Sprintf("with an older library, these clients of Java 4.0 and later, which need a newer broker than %s", release),
			Lasting: true,
			Matches: func(library string) bool { return isAtLeast(javaVersion, library, 4, 0) },
		})
	}
	return kinds
}

// Each pattern captures a major and a minor version. Bindings of librdkafka either append its version to
// their own, or report it as their own.
var (
	javaVersion       = lazyregexp.New(`^apache-kafka-java (\d{1,4})\.(\d{1,4})`)
	librdkafkaVersion = lazyregexp.New(`^(?:.*rdkafka-|librdkafka |confluent-kafka-(?:go|dotnet|python) )v?(\d{1,4})\.(\d{1,4})`)
)

func isFranzGo(library string) bool { return strings.HasPrefix(library, "kgo ") }

func isAtLeast(version *lazyregexp.Regexp, library string, major, minor int) bool {
	found := version.FindStringSubmatch(library)
	if found == nil {
		return false
	}
	foundMajor, _ := strconv.Atoi(found[1]) // the pattern admits only short numbers
	foundMinor, _ := strconv.Atoi(found[2])
	if foundMajor != major {
		return foundMajor > major
	}
	return foundMinor >= minor
}

// IsKnownLibrary reports whether LibraryRestarts can decide about a library.
func IsKnownLibrary(library string) bool {
	return isFranzGo(library) || javaVersion.MatchString(library) || librdkafkaVersion.MatchString(library)
}
