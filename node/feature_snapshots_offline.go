package node

import "dmalloc/internal/server/snapshots"

// Forwarders for callers that still use the former names.

type Albums = snapshots.Offline

var OpenAlbums, LookAtAlbums = snapshots.OpenOffline, snapshots.Inspect
