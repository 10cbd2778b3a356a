// Package lagcauses checks `barnabas group explain` against a corpus of groups whose true state is known. Real clients
// run all of them at once on one cluster. The tests have the build tag release.
package lagcauses
