package web

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Snapshots is the part of a Heap that is about snapshots of all of it.
type Snapshots interface {
	Snap(ctx context.Context, note string) (client.Snapped, error)
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error) // the oldest first
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	DropSnapshot(ctx context.Context, id string) error
	Past(ctx context.Context, id string) (*client.Past, error) // its bytes can be read until ctx ends
	Restore(ctx context.Context, id string) (client.Restored, error)
	Schedule(ctx context.Context, s message.Schedule) error
}

// snapshotTimeout is what taking and restoring a snapshot get: nodes write all that has changed.
const snapshotTimeout = 10 * time.Minute

// snapshotList is the answer to GET /v1/snapshots.
type snapshotList struct {
	Snapshots []client.KeptSnapshot `json:"snapshots"`
	Schedule  *message.Schedule     `json:"schedule"` // null: the cluster takes none by itself
}

// snapshotResult is the answer to POST /v1/snapshots.
type snapshotResult struct {
	ID          string `json:"id"`
	Taken       string `json:"taken"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`
	New         uint64 `json:"new"` // bytes that it added to what is kept
	Companies   int    `json:"companies"`
	WaitedMS    int64  `json:"waited_ms"` // for how long writers may have waited
	Registers   uint64 `json:"registers,omitempty"`
}

// restoreResult is the answer to a restore: undo is what the heap was until then.
type restoreResult struct {
	Restored string `json:"restored"`
	Undo     string `json:"undo"`
	WaitedMS int64  `json:"waited_ms"`
}

var snapshotCodes = []message.Code{message.Missing, message.OutOfMemory, message.Lost, message.InUse}

func snapshotRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/snapshots", name: "listSnapshots", scope: scopeFull, role: message.ReadOnly, about: "list the heap snapshots, oldest first, with the number of copies of each",
			status: http.StatusOK, handler: handleSimple(listSnapshots)},
		{method: "POST", path: "/v1/snapshots", name: "snap", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "take a point-in-time snapshot of the whole heap",
			body:        []field{{name: "note", kind: Text, example: `"before the upgrade"`, about: "a description, up to 200 bytes"}},
			requestName: "CreateSnapshotRequest", status: http.StatusCreated, codes: snapshotCodes[1:], timeout: snapshotTimeout, handler: handle(decodeNote, takeSnapshot)},
		{method: "PUT", path: "/v1/snapshot-schedule", name: "scheduleSnapshots", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "schedule automatic snapshots; the oldest automatic snapshots are deleted",
			body: []field{{name: "every_ms", kind: Count, required: true, example: "3600000", about: "the interval between snapshots in milliseconds; 0 disables the schedule"},
				{name: "keep", kind: Count, required: true, example: "24", about: "the number of automatic snapshots to keep"},
				{name: "to", kind: Text, about: "an absolute path: every node also writes the snapshots as files into this directory on its own host"}},
			status: http.StatusOK, codes: []message.Code{message.Unsupported}, handler: handle(decodeSchedule, setSchedule)},
		{method: "GET", path: "/v1/snapshots/{id}", name: "getSnapshot", scope: scopeFull, role: message.ReadOnly, about: "show one snapshot",
			status: http.StatusOK, codes: snapshotCodes[:1], handler: handleSimple(getSnapshot)},
		{method: "DELETE", path: "/v1/snapshots/{id}", name: "dropSnapshot", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "delete a snapshot",
			status: http.StatusNoContent, codes: snapshotCodes[:1], handler: handleAction(dropSnapshot)},
		{method: "GET", path: "/v1/snapshots/{id}/memory/{addr}", name: "readSnapshot", scope: scopeFull, role: message.ReadOnly, about: "read bytes from a snapshot. With a Range header, the response is 206 and contains only that range", ranged: true,
			query:  []param{{"size", "the number of bytes, such as 100, 4k or 1MiB (default: to the end of the allocation)"}},
			status: http.StatusOK, contentType: "application/octet-stream", codes: []message.Code{message.Missing, message.NotAllocated, message.OutOfBounds}, timeout: snapshotTimeout, handler: handleRaw((*call).readSnapshot)},
		{method: "GET", path: "/v1/snapshots/{id}/file", name: "saveSnapshot", scope: scopeFull, role: message.ReadOnly, about: "download a snapshot as a file that another cluster can load",
			query:  []param{{"since", "create an incremental file that omits the data in this base snapshot; it can be loaded only by a cluster that has the base"}},
			status: http.StatusOK, contentType: "application/octet-stream", codes: snapshotCodes[:1], timeout: fileTimeout, handler: handleRaw((*call).saveSnapshot)},
		{method: "POST", path: "/v1/snapshots/file", name: "loadSnapshot", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "upload a snapshot file and add it to the cluster's snapshots", rawBody: true, maxBody: maxFile,
			status: http.StatusCreated, response: loadedSnapshot{}, codes: snapshotCodes, timeout: fileTimeout, handler: handleRaw((*call).loadSnapshot)},
		{method: "POST", path: "/v1/snapshots/{id}/restore", name: "restoreSnapshot", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "restore the whole heap from a snapshot. The current state is saved as a new snapshot first, so the restore can be undone",
			status: http.StatusOK, codes: snapshotCodes, timeout: snapshotTimeout, handler: handle(noBody, restore)},
	}
}

func milliseconds(us int64) int64 { return (us + 999) / 1000 }

func listSnapshots(ctx context.Context, _ *call, h Heap) (snapshotList, error) {
	all, err := h.KeptSnapshots(ctx)
	if err != nil {
		return snapshotList{}, err
	}
	d, err := h.Directory(ctx)
	if err != nil {
		return snapshotList{}, err
	}
	return snapshotList{nonNil(all), d.Schedule}, nil
}

func decodeNote(d *decoder) string {
	d.allowEmptyBody()
	return d.text("note")
}

func takeSnapshot(ctx context.Context, _ *call, h Heap, note string) (snapshotResult, error) {
	x, err := h.Snap(ctx, note)
	return snapshotResult{x.ID, time.UnixMilli(x.TakenMS).UTC().Format(time.RFC3339), x.Note, x.Allocations, x.Size, x.Added, x.Companies, milliseconds(x.WaitedUS), x.Registers}, err
}

// snapshotID is the id of the snapshot that the path names: by its first digits, or as the newest.
func (c *call) snapshotID(ctx context.Context) (string, error) {
	return pin(ctx, c, "snapshot", func() (string, error) {
		x, err := heapOf[Heap](c).FindSnapshot(ctx, c.vars[0])
		return x.ID, err
	})
}

func getSnapshot(ctx context.Context, c *call, h Heap) (client.KeptSnapshot, error) {
	id, err := c.snapshotID(ctx)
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

func dropSnapshot(ctx context.Context, c *call, h Heap) error {
	id, err := c.snapshotID(ctx)
	if err != nil {
		return err
	}
	return h.DropSnapshot(ctx, id)
}

func restore(ctx context.Context, c *call, h Heap, _ none) (restoreResult, error) {
	id, err := c.snapshotID(ctx)
	if err != nil {
		return restoreResult{}, err
	}
	r, err := h.Restore(ctx, id)
	if err != nil {
		return restoreResult{}, err
	}
	return restoreResult{id, r.Undo.ID, milliseconds(r.WaitedUS)}, nil
}

func decodeSchedule(d *decoder) message.Schedule {
	s := message.Schedule{EveryMS: int64(min(d.uint("every_ms"), 1<<53)), Keep: int(min(d.uint("keep"), 1<<20)), To: d.text("to")}
	arguments := []any{s.EveryMS, s.Keep}
	if s.To != "" { // otherwise the idempotency key stays as older programs derive it
		arguments = append(arguments, s.To)
	}
	d.bindKey(arguments...)
	return s
}

func setSchedule(ctx context.Context, _ *call, h Heap, s message.Schedule) (message.Schedule, error) {
	return s, h.Schedule(ctx, s)
}

// openAt opens the snapshot that the path names, and finds the address behind it: a name is what it was then.
func (c *call) openAt(ctx context.Context) (p *client.Past, a message.Addr, err error) {
	id, err := c.snapshotID(ctx)
	if err != nil {
		return nil, 0, err
	}
	if p, err = heapOf[Heap](c).Past(ctx, id); err != nil {
		return nil, 0, err
	}
	if a, err = p.Named(c.vars[1]); a != 0 || err != nil {
		return p, a, err
	}
	a, err = message.ParseAddr(c.vars[1])
	if err != nil && message.IsName(c.vars[1]) {
		err = message.Errorf(message.CodeOf(err), "%v; no allocation had this name when the snapshot was taken either", err)
	}
	return p, a, err
}

// readSnapshot sends what was at an address, as read does for what is there.
func (c *call) readSnapshot() error {
	ctx, cancel := c.context()
	defer cancel()
	past, a, err := c.openAt(ctx)
	if err != nil {
		return err
	}
	x, err := past.Find(a)
	if err != nil {
		return err
	}
	size := x.Size - uint64(a-x.Address)
	if given := c.query.Get("size"); given != "" {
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
	part := byteRange{0, size}
	requested := c.requestedRange()
	if requested != "" {
		var whole bool
		if part, whole, err = parseRange(requested, size); err != nil {
			c.w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			return err
		}
		if whole {
			part, requested = byteRange{0, size}, ""
		}
	}
	if err := c.reserve(int(min(part.length, message.MaxData))); err != nil {
		return err
	}
	p := make([]byte, min(part.length, message.MaxData))
	for done := uint64(0); done < part.length; done += uint64(len(p)) {
		p = p[:min(uint64(len(p)), part.length-done)]
		if c.r.Method != http.MethodHead {
			if err := past.ReadAt(p, a+message.Addr(part.first+done)); err != nil {
				return err
			}
		}
		if done == 0 {
			c.setByteHeaders(part.length)
			if requested != "" {
				c.w.Header().Set("Content-Range", "bytes "+strconv.FormatUint(part.first, 10)+"-"+strconv.FormatUint(part.last(), 10)+"/"+strconv.FormatUint(size, 10))
				c.w.WriteHeader(http.StatusPartialContent)
			}
		}
		if c.r.Method == http.MethodHead {
			c.w.WriteHeader(http.StatusOK)
			return nil
		}
		if _, err := c.w.Write(p); err != nil {
			return err
		}
	}
	return nil
}
