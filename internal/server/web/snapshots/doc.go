// Package snapshots has the HTTP routes for taking, reading, restoring, downloading and uploading snapshots.
package snapshots
