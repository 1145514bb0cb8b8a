package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// SnapshotFiles is the part of a Heap that puts snapshots into files, and takes them from there.
type SnapshotFiles interface {
	// SaveSnapshot writes one; since is "" or another one, which the file then needs.
	SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error)
	LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error)
}

const (
	fileTimeout     = 24 * time.Hour      // a file may be as large as all memory; who makes no progress is cut off sooner (WEB2)
	maxFile         = 1 << 42             // bytes of one; the nodes' disks refuse what they have no room for
	streamingMemory = 2 * message.MaxData // what the heap buffers of a file while it stores it
	readPause       = 100 * time.Millisecond
)

// loadedSnapshot is the answer to a file of a snapshot.
type loadedSnapshot struct {
	ID          string `json:"id"`
	Taken       string `json:"taken"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`
	Companies   int    `json:"companies"`
	Known       bool   `json:"known"` // the cluster had it already
	Registers   uint64 `json:"registers,omitempty"`
}

// fileWriter sends the header with the first bytes: until then a failure can be told.
type fileWriter struct {
	c  *call
	id string
}

func (w fileWriter) Write(p []byte) (int, error) {
	if w.c.w.status == 0 {
		w.begin()
	}
	return w.c.w.Write(p)
}

func (w fileWriter) begin() {
	w.c.w.Header().Set("Content-Type", "application/octet-stream")
	w.c.w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%.8s.snap"`, w.id))
}

func (c *call) saveSnapshot() error {
	ctx, cancel := c.context()
	defer cancel()
	id, err := c.snapshotID(ctx)
	if err != nil {
		return err
	}
	since := c.query.Get("since")
	if c.r.Method == http.MethodHead {
		fileWriter{c, id}.begin()
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	if err := c.reserve(message.MaxData); err != nil {
		return err
	}
	_, err = heapOf[Heap](c).SaveSnapshot(ctx, fileWriter{c, id}, id, since, nil)
	return err
}

// fileReader is a body that is read while its snapshot is being written: the time that this takes is not the sender's.
type fileReader struct {
	*upload
	last time.Time // of the last Read's end
	err  error     // what was wrong with the body
}

func (r *fileReader) Read(p []byte) (int, error) {
	if time.Since(r.last) > readPause {
		r.resume()
	}
	n, err := r.upload.Read(p)
	r.last = time.Now()
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		r.err = r.verify() // before anything is kept (WEB1)
	default:
		r.err = bodyError(err)
	}
	if r.err != nil {
		return n, r.err
	}
	return n, io.EOF
}

func (c *call) loadSnapshot() error {
	if c.r.ContentLength > maxFile {
		return tooLarge(maxFile)
	}
	body := &fileReader{upload: c.upload(maxFile)}
	start, err := c.receiveAll(body.upload, progressBytes-1)
	if err == nil {
		err = c.reserve(streamingMemory)
	}
	if err != nil {
		return err
	}
	heap, err := bind[Heap](c)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	x, err := heap.LoadSnapshot(ctx, io.MultiReader(bytes.NewReader(start), body), nil)
	switch {
	case body.err != nil:
		return body.err
	case message.CodeOf(err) == message.Corrupt: // the sender's file, and not one of ours
		return &statusError{http.StatusBadRequest, message.Corrupt.String(), err.Error()}
	}
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusCreated, loadedSnapshot{x.ID, time.UnixMilli(x.TakenMS).UTC().Format(time.RFC3339), x.Note, x.Allocations, x.Size, x.Companies, x.Known, x.Registers})
}
