package snapshots

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// snapshotList is the response to GET /v1/snapshots.
type snapshotList struct {
	Snapshots []client.KeptSnapshot `json:"snapshots"`
	Schedule  *message.Schedule     `json:"schedule"` // null without automatic snapshots
}

// snapshotResult is the response to POST /v1/snapshots.
type snapshotResult struct {
	ID          string `json:"id"`
	Taken       string `json:"taken"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`
	New         uint64 `json:"new"` // the bytes that it added to storage
	Companies   int    `json:"companies"`
	WaitedMS    int64  `json:"waited_ms"` // for how long writers may have waited
	Registers   uint64 `json:"registers,omitempty"`
}

// restoreResult is the response to a restore. Undo is a snapshot of the previous state.
type restoreResult struct {
	Restored string `json:"restored"`
	Undo     string `json:"undo"`
	WaitedMS int64  `json:"waited_ms"`
}

var snapshotCodes = []message.Code{message.Missing, message.OutOfMemory, message.Lost, message.InUse}

func snapshotRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/snapshots",
			Name:   "listSnapshots",
			About: "list the heap snapshots, in the order taken or loaded, with the number of copies of each. " +
				"size counts only allocations; total_size, absent if unknown, also counts tables, " +
				"documents and registers. copies is -1 if it is unknown, and alone is an estimate if alone_unknown is set",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Listing(web.HandleSimple(listSnapshots)),
		},
		{
			Method:      "POST",
			Path:        "/v1/snapshots",
			Name:        "snap",
			About:       "take a point-in-time snapshot of the whole heap",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Keyed:       true,
			RequestName: "CreateSnapshotRequest",
			Body: []input.Field{
				{Name: "note", Kind: input.Text, Example: `"before the upgrade"`, About: "a description, up to 200 bytes"},
			},
			Status:  http.StatusCreated,
			Codes:   []message.Code{message.OutOfMemory, message.Lost, message.InUse},
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeNote, takeSnapshot),
		},
		{
			Method: "PUT",
			Path:   "/v1/snapshot-schedule",
			Name:   "scheduleSnapshots",
			About:  "schedule automatic snapshots; the oldest automatic snapshots are deleted",
			Scope:  web.ScopeFull,
			Role:   message.Admin,
			Keyed:  true,
			Body: []input.Field{
				{
					Name:     "every_ms",
					Kind:     input.Count,
					Required: true,
					Example:  "3600000",
					About:    "the interval between snapshots in milliseconds; 0 disables the schedule",
				},
				{Name: "keep", Kind: input.Count, Required: true, Example: "24", About: "the number of automatic snapshots to keep"},
				{
					Name:  "to",
					Kind:  input.Text,
					About: "an absolute path: every node also writes the snapshots as files into this directory on its own host",
				},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Unsupported},
			Handler: web.Handle(decodeSchedule, setSchedule),
		},
		{
			Method:  "GET",
			Path:    "/v1/snapshots/{id}",
			Name:    "getSnapshot",
			About:   "show one snapshot",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Missing},
			Handler: web.HandleSimple(getSnapshot),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/snapshots/{id}",
			Name:    "dropSnapshot",
			About:   "delete a snapshot",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Keyed:   true,
			Status:  http.StatusNoContent,
			Codes:   []message.Code{message.Missing},
			Handler: web.HandleAction(dropSnapshot),
		},
		{
			Method: "GET",
			Path:   "/v1/snapshots/{id}/memory/{addr}",
			Name:   "readSnapshot",
			About:  "read bytes from a snapshot. With a Range header, the response is 206 and contains only that range",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Ranged: true,
			Query: []web.Param{
				{Name: "size", About: "the number of bytes, such as 100, 4k or 1MiB (default: to the end of the allocation)"},
			},
			Status:      http.StatusOK,
			ContentType: "application/octet-stream",
			Codes:       []message.Code{message.Missing, message.NotAllocated, message.OutOfBounds},
			Timeout:     web.FileTimeout,
			Handler:     web.HandleRaw(readSnapshot),
		},
		{
			Method: "GET",
			Path:   "/v1/snapshots/{id}/file",
			Name:   "saveSnapshot",
			About:  "download a snapshot as a file that another cluster can load",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Query: []web.Param{
				{
					Name: "since",
					About: "create an incremental file that omits the data in this base snapshot; " +
						"it can be loaded only by a cluster that has the base",
				},
			},
			Status:      http.StatusOK,
			ContentType: "application/octet-stream",
			Codes:       []message.Code{message.Missing},
			Timeout:     web.FileTimeout,
			Handler:     web.HandleRaw(saveSnapshot),
		},
		{
			Method:   "POST",
			Path:     "/v1/snapshots/file",
			Name:     "loadSnapshot",
			About:    "upload a snapshot file and add it to the cluster's snapshots",
			Scope:    web.ScopeFull,
			Role:     message.Admin,
			Keyed:    true,
			RawBody:  true,
			MaxBody:  maxFile,
			Status:   http.StatusCreated,
			Response: loadedSnapshot{},
			Codes:    snapshotCodes,
			Timeout:  web.FileTimeout,
			Handler:  web.HandleRaw(loadSnapshot),
		},
		{
			Method: "POST",
			Path:   "/v1/snapshots/{id}/restore",
			Name:   "restoreSnapshot",
			About: "restore the whole heap from a snapshot. The current state is saved as a new snapshot first, " +
				"so the restore can be undone",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Keyed:   true,
			Status:  http.StatusOK,
			Codes:   snapshotCodes,
			Timeout: web.FileTimeout,
			Handler: web.Handle(web.NoBody, restore),
		},
	}
}

// milliseconds converts microseconds, and rounds up.
func milliseconds(us int64) int64 { return (us + 999) / 1000 }

// formatTime formats a Unix time in milliseconds as RFC 3339, in UTC.
func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func listSnapshots(ctx context.Context, _ *web.Call, h web.Heap) (snapshotList, error) {
	all, err := h.KeptSnapshots(ctx)
	if err != nil {
		return snapshotList{}, err
	}
	// The directory stores the schedule.
	d, err := h.Directory(ctx)
	if err != nil {
		return snapshotList{}, err
	}
	return snapshotList{web.NonNil(all), d.Schedule}, nil
}

func decodeNote(d *web.Decoder) string {
	d.AllowEmptyBody()
	return d.Text("note")
}

func takeSnapshot(ctx context.Context, _ *web.Call, h web.Heap, note string) (snapshotResult, error) {
	x, err := h.Snap(ctx, note)
	return snapshotResult{
		ID:          x.ID,
		Taken:       formatTime(x.TakenMS),
		Note:        x.Note,
		Allocations: x.Allocations,
		Size:        x.Size,
		New:         x.Added,
		Companies:   x.Companies,
		WaitedMS:    milliseconds(x.WaitedUS),
		Registers:   x.Registers,
	}, err
}

// snapshotID resolves the snapshot in the path, which is a prefix of an id or "last". The result is pinned, so that a retry with
// the same Idempotency-Key gets the same snapshot, even if "last" has changed.
func snapshotID(ctx context.Context, c *web.Call) (string, error) {
	return web.Pin(ctx, c, "snapshot", func() (string, error) {
		x, err := c.Heap().FindSnapshot(ctx, c.Vars[0])
		return x.ID, err
	})
}

func getSnapshot(ctx context.Context, c *web.Call, h web.Heap) (client.KeptSnapshot, error) {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return client.KeptSnapshot{}, err
	}
	all, err := h.KeptSnapshots(ctx)
	if err != nil {
		return client.KeptSnapshot{}, err
	}
	for _, x := range all {
		if x.ID == id {
			return x, nil
		}
	}
	return client.KeptSnapshot{}, message.Errorf(message.Missing, "snapshot %s was removed", id)
}

func dropSnapshot(ctx context.Context, c *web.Call, h web.Heap) error {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return err
	}
	return h.DropSnapshot(ctx, id)
}

func restore(ctx context.Context, c *web.Call, h web.Heap, _ web.None) (restoreResult, error) {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return restoreResult{}, err
	}
	r, err := h.Restore(ctx, id)
	if err != nil {
		return restoreResult{}, err
	}
	return restoreResult{id, r.Undo.ID, milliseconds(r.WaitedUS)}, nil
}

func decodeSchedule(d *web.Decoder) message.Schedule {
	// The caps keep huge numbers from becoming negative in the conversions.
	s := message.Schedule{
		EveryMS: int64(min(d.Uint("every_ms"), 1<<53)),
		Keep:    int(min(d.Uint("keep"), 1<<20)),
		To:      d.Text("to"),
	}

	arguments := []any{s.EveryMS, s.Keep}
	if s.To != "" { // for compatibility: without this field, a retry must have the same arguments as in older releases
		arguments = append(arguments, s.To)
	}
	d.BindKey(arguments...)
	return s
}

func setSchedule(ctx context.Context, _ *web.Call, h web.Heap, s message.Schedule) (message.Schedule, error) {
	return s, h.Schedule(ctx, s)
}

// openAt opens the snapshot in the path for reading, and returns its reader, a client.Past, with the address in the path. That
// address may be a name that an allocation had when the snapshot was taken.
func openAt(ctx context.Context, c *web.Call) (p *client.Past, a message.Addr, err error) {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return nil, 0, err
	}
	if p, err = c.Heap().Past(ctx, id); err != nil {
		return nil, 0, err
	}

	a, err = p.Named(c.Vars[1]) // 0 if no allocation had this name
	if a != 0 || err != nil {
		return p, a, err
	}
	a, err = message.ParseAddr(c.Vars[1])
	if err != nil && message.IsName(c.Vars[1]) {
		err = message.Errorf(message.CodeOf(err), "%v; no allocation had this name when the snapshot was taken either", err)
	}
	return p, a, err
}

// readSnapshot is like GET /v1/memory/{addr}, but reads from a snapshot.
func readSnapshot(c *web.Call) error {
	ctx, cancel := c.Context()
	defer cancel()
	past, a, err := openAt(ctx, c)
	if err != nil {
		return err
	}
	x, err := past.Find(a) // the allocation that contains a
	if err != nil {
		return err
	}

	size := x.Size - uint64(a-x.Address) // by default, up to the end of the allocation
	if given := c.Query.Get("size"); given != "" {
		if size, err = message.ParseSize(given); err != nil {
			return err
		}
		if size == 0 {
			return message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the size must be at least 1 byte", a)
		}
	}
	if err := x.Fits("read", a, size); err != nil {
		return err
	}

	// A Range header selects a part of those size bytes.
	if requested := c.RequestedRange(); requested != "" {
		part, whole, err := web.ParseRange(requested, size)
		if err != nil {
			c.W.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			return err
		}
		if !whole {
			contentRange := fmt.Sprintf("bytes %d-%d/%d", part.First, part.Last(), size)
			return sendBytes(c, past, a+message.Addr(part.First), part.Length, contentRange)
		}
	}
	return sendBytes(c, past, a, size, "")
}

// sendBytes sends size bytes of a snapshot, piece by piece. It delays the header until the first piece is read, because that may
// fail. contentRange is the Content-Range of a partial response, or "".
func sendBytes(c *web.Call, past *client.Past, a message.Addr, size uint64, contentRange string) error {
	pieceSize := min(size, message.MaxData)
	if err := c.Reserve(int(pieceSize)); err != nil {
		return err
	}

	piece := make([]byte, pieceSize)
	for done := uint64(0); done < size; done += uint64(len(piece)) {
		piece = piece[:min(pieceSize, size-done)]
		if c.R.Method != http.MethodHead {
			if err := past.ReadAt(piece, a+message.Addr(done)); err != nil {
				return err
			}
		}

		// The first piece is in hand, so the header can be sent. A HEAD request ends with it.
		if done == 0 {
			c.SetByteHeaders(size)
			if contentRange != "" {
				c.W.Header().Set("Content-Range", contentRange)
				c.W.WriteHeader(http.StatusPartialContent)
			}
		}
		if c.R.Method == http.MethodHead {
			c.W.WriteHeader(http.StatusOK)
			return nil
		}
		if _, err := c.W.Write(piece); err != nil {
			return err
		}
	}
	return nil
}
