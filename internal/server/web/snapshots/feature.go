package snapshots

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Heap is what these routes need of the node's client.
type Heap interface {
	Directory(ctx context.Context) (*message.Directory, error)
	// SaveSnapshot writes a snapshot file. If since is not "", the file is incremental and requires that snapshot.
	SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error)
	LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error)
	Snap(ctx context.Context, note string) (client.CreatedSnapshot, error)
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error) // in the order taken or loaded
	// FindSnapshot returns the snapshot whose id has the prefix begin, or the most recent one for "last".
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	DropSnapshot(ctx context.Context, id string) error
	// Past opens a snapshot for reading. Its bytes can be read until ctx ends.
	Past(ctx context.Context, id string) (*client.Past, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	Schedule(ctx context.Context, s message.Schedule) error
}

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: snapshotRoutes(),
		PathParams: map[string]web.PathParam{
			"{id}": {
				Schema: jsonschema.Schema{"type": "string"},
				About:  "a prefix of a snapshot's id, or last for the most recent snapshot",
			},
		},
		TypeNames: map[string]string{
			"snapshots.Status":         "Snapshot",
			"snapshots.snapshotList":   "SnapshotList",
			"message.Schedule":         "SnapshotSchedule",
			"snapshots.snapshotResult": "CreateSnapshotResult",
			"snapshots.loadedSnapshot": "LoadSnapshotResult",
			"snapshots.restoreResult":  "RestoreSnapshotResult",
		},
	}
}
