package snapshots

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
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
		{Method: "GET", Path: "/v1/snapshots", Name: "listSnapshots", Scope: web.ScopeFull, Role: message.ReadOnly, About: "list the heap snapshots, in the order taken or loaded, with the number of copies of each. size counts only allocations; total_size, absent if unknown, also counts tables, documents and registers. copies is -1 if it is unknown, and alone is an estimate if alone_unknown is set",
			Status: http.StatusOK, Handler: web.Listing(web.HandleSimple(listSnapshots))},
		{Method: "POST", Path: "/v1/snapshots", Name: "snap", Scope: web.ScopeFull, Role: message.Admin, Keyed: true, DirectoryKey: true, About: "take a point-in-time snapshot of the whole heap",
			Body:        []input.Field{{Name: "note", Kind: input.Text, Example: `"before the upgrade"`, About: "a description, up to 200 bytes"}},
			RequestName: "CreateSnapshotRequest", Status: http.StatusCreated, Codes: snapshotCodes[1:], Timeout: web.FileTimeout, Handler: web.Handle(decodeNote, takeSnapshot)},
		{Method: "PUT", Path: "/v1/snapshot-schedule", Name: "scheduleSnapshots", Scope: web.ScopeFull, Role: message.Admin, Keyed: true, DirectoryKey: true, About: "schedule automatic snapshots; the oldest automatic snapshots are deleted",
			Body: []input.Field{{Name: "every_ms", Kind: input.Count, Required: true, Example: "3600000", About: "the interval between snapshots in milliseconds; 0 disables the schedule"},
				{Name: "keep", Kind: input.Count, Required: true, Example: "24", About: "the number of automatic snapshots to keep"},
				{Name: "to", Kind: input.Text, About: "an absolute path: every node also writes the snapshots as files into this directory on its own host"}},
			Status: http.StatusOK, Codes: []message.Code{message.Unsupported}, Handler: web.Handle(decodeSchedule, setSchedule)},
		{Method: "GET", Path: "/v1/snapshots/{id}", Name: "getSnapshot", Scope: web.ScopeFull, Role: message.ReadOnly, About: "show one snapshot",
			Status: http.StatusOK, Codes: snapshotCodes[:1], Handler: web.HandleSimple(getSnapshot)},
		{Method: "DELETE", Path: "/v1/snapshots/{id}", Name: "dropSnapshot", Scope: web.ScopeFull, Role: message.Admin, Keyed: true, DirectoryKey: true, About: "delete a snapshot",
			Status: http.StatusNoContent, Codes: snapshotCodes[:1], Handler: web.HandleAction(dropSnapshot)},
		{Method: "GET", Path: "/v1/snapshots/{id}/memory/{addr}", Name: "readSnapshot", Scope: web.ScopeFull, Role: message.ReadOnly, About: "read bytes from a snapshot. With a Range header, the response is 206 and contains only that range", Ranged: true,
			Query:  []web.Param{{Name: "size", About: "the number of bytes, such as 100, 4k or 1MiB (default: to the end of the allocation)"}},
			Status: http.StatusOK, ContentType: "application/octet-stream", Codes: []message.Code{message.Missing, message.NotAllocated, message.OutOfBounds}, Timeout: web.FileTimeout, Handler: web.HandleRaw(readSnapshot)},
		{Method: "GET", Path: "/v1/snapshots/{id}/file", Name: "saveSnapshot", Scope: web.ScopeFull, Role: message.ReadOnly, About: "download a snapshot as a file that another cluster can load",
			Query:  []web.Param{{Name: "since", About: "create an incremental file that omits the data in this base snapshot; it can be loaded only by a cluster that has the base"}},
			Status: http.StatusOK, ContentType: "application/octet-stream", Codes: snapshotCodes[:1], Timeout: web.FileTimeout, Handler: web.HandleRaw(saveSnapshot)},
		{Method: "POST", Path: "/v1/snapshots/file", Name: "loadSnapshot", Scope: web.ScopeFull, Role: message.Admin, Keyed: true, DirectoryKey: true, About: "upload a snapshot file and add it to the cluster's snapshots", RawBody: true, MaxBody: maxFile,
			Status: http.StatusCreated, Response: loadedSnapshot{}, Codes: snapshotCodes, Timeout: web.FileTimeout, Handler: web.HandleRaw(loadSnapshot)},
		{Method: "POST", Path: "/v1/snapshots/{id}/restore", Name: "restoreSnapshot", Scope: web.ScopeFull, Role: message.Admin, Keyed: true, DirectoryKey: true, About: "restore the whole heap from a snapshot. The current state is saved as a new snapshot first, so the restore can be undone",
			Status: http.StatusOK, Codes: snapshotCodes, Timeout: web.FileTimeout, Handler: web.Handle(web.NoBody, restore)},
	}
}

func milliseconds(us int64) int64 { return (us + 999) / 1000 }

func listSnapshots(ctx context.Context, _ *web.Call, h Heap) (snapshotList, error) {
	all, err := h.KeptSnapshots(ctx)
	if err != nil {
		return snapshotList{}, err
	}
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

func takeSnapshot(ctx context.Context, _ *web.Call, h Heap, note string) (snapshotResult, error) {
	x, err := h.Snap(ctx, note)
	return snapshotResult{x.ID, time.UnixMilli(x.TakenMS).UTC().Format(time.RFC3339), x.Note, x.Allocations, x.Size, x.Added, x.Companies, milliseconds(x.WaitedUS), x.Registers}, err
}

// snapshotID resolves the snapshot in the path, which is a prefix of an id or "last".
func snapshotID(ctx context.Context, c *web.Call) (string, error) {
	return web.Pin(ctx, c, "snapshot", func() (string, error) {
		x, err := web.HeapOf[Heap](c).FindSnapshot(ctx, c.Vars[0])
		return x.ID, err
	})
}

func getSnapshot(ctx context.Context, c *web.Call, h Heap) (client.KeptSnapshot, error) {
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

func dropSnapshot(ctx context.Context, c *web.Call, h Heap) error {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return err
	}
	return h.DropSnapshot(ctx, id)
}

func restore(ctx context.Context, c *web.Call, h Heap, _ web.None) (restoreResult, error) {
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
	s := message.Schedule{EveryMS: int64(min(d.Uint("every_ms"), 1<<53)), Keep: int(min(d.Uint("keep"), 1<<20)), To: d.Text("to")}
	arguments := []any{s.EveryMS, s.Keep}
	if s.To != "" { // otherwise the idempotency key stays as older programs derive it
		arguments = append(arguments, s.To)
	}
	d.BindKey(arguments...)
	return s
}

func setSchedule(ctx context.Context, _ *web.Call, h Heap, s message.Schedule) (message.Schedule, error) {
	return s, h.Schedule(ctx, s)
}

// openAt opens the snapshot in the path, and resolves the address in the path with the snapshot's allocation names.
func openAt(ctx context.Context, c *web.Call) (p *client.Past, a message.Addr, err error) {
	id, err := snapshotID(ctx, c)
	if err != nil {
		return nil, 0, err
	}
	if p, err = web.HeapOf[Heap](c).Past(ctx, id); err != nil {
		return nil, 0, err
	}
	if a, err = p.Named(c.Vars[1]); a != 0 || err != nil {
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
	x, err := past.Find(a)
	if err != nil {
		return err
	}
	size := x.Size - uint64(a-x.Address)
	if given := c.Query.Get("size"); given != "" {
		if size, err = message.ParseSize(given); err == nil && size == 0 {
			err = message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the size must be at least 1 byte", a)
		}
		if err != nil {
			return err
		}
	}
	if err := client.Fits(x, "read", a, size); err != nil {
		return err
	}
	part := web.ByteRange{First: 0, Length: size}
	requested := c.RequestedRange()
	if requested != "" {
		var whole bool
		if part, whole, err = web.ParseRange(requested, size); err != nil {
			c.W.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			return err
		}
		if whole {
			part, requested = web.ByteRange{First: 0, Length: size}, ""
		}
	}
	if err := c.Reserve(int(min(part.Length, message.MaxData))); err != nil {
		return err
	}
	p := make([]byte, min(part.Length, message.MaxData))
	for done := uint64(0); done < part.Length; done += uint64(len(p)) {
		p = p[:min(uint64(len(p)), part.Length-done)]
		if c.R.Method != http.MethodHead {
			if err := past.ReadAt(p, a+message.Addr(part.First+done)); err != nil {
				return err
			}
		}
		if done == 0 {
			c.SetByteHeaders(part.Length)
			if requested != "" {
				c.W.Header().Set("Content-Range", "bytes "+strconv.FormatUint(part.First, 10)+"-"+strconv.FormatUint(part.Last(), 10)+"/"+strconv.FormatUint(size, 10))
				c.W.WriteHeader(http.StatusPartialContent)
			}
		}
		if c.R.Method == http.MethodHead {
			c.W.WriteHeader(http.StatusOK)
			return nil
		}
		if _, err := c.W.Write(p); err != nil {
			return err
		}
	}
	return nil
}
