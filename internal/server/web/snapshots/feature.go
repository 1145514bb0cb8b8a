package snapshots

import (
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
)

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
