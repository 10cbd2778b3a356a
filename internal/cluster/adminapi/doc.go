// Package adminapi defines the JSON of the admin API, which the nodes serve and the CLI and the console read.
// The subpackages backupapi and mirrorapi have that of backups and mirrors.
//
// The delete delay is the time for which a deleted topic's data is kept, so that it can be undeleted.
package adminapi
