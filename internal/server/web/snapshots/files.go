package snapshots

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// This file transfers whole snapshots as files: saveSnapshot serves a download, and loadSnapshot serves an upload. A file can be
// as large as the heap, so both handlers stream it, and reserve memory only for their buffers.

const (
	maxFile         = 1 << 42             // bytes; the nodes' free disk space is the practical limit
	streamingMemory = 2 * message.MaxData // bytes of an upload that LoadSnapshot buffers at a time
)

// loadedSnapshot is the response to an upload.
type loadedSnapshot struct {
	ID          string `json:"id"`
	Taken       string `json:"taken"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`
	Companies   int    `json:"companies"`
	Known       bool   `json:"known"` // the cluster already had this snapshot
	Registers   uint64 `json:"registers,omitempty"`
}

// fileWriter writes a snapshot file as the body of the response. It sets the headers only at the first write, so that a failure
// before that can still get an ordinary error response.
type fileWriter struct {
	c  *web.Call
	id string // of the snapshot
}

func (w fileWriter) Write(p []byte) (int, error) {
	if headerSent := w.c.W.Status != 0; !headerSent {
		w.setHeaders()
	}
	return w.c.W.Write(p)
}

// setHeaders marks the response as a download, whose file name is the first 8 characters of the snapshot's id.
func (w fileWriter) setHeaders() {
	w.c.W.Header().Set("Content-Type", "application/octet-stream")
	w.c.W.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%.8s.snap"`, w.id))
}

// saveSnapshot sends a snapshot as a file.
func saveSnapshot(c *web.Call) error {
	ctx, cancel := c.Context()
	defer cancel()
	id, err := snapshotID(ctx, c)
	if err != nil {
		return err
	}
	since := c.Query.Get("since") // the base snapshot of an incremental file, or "" for a full file

	if c.R.Method == http.MethodHead {
		fileWriter{c, id}.setHeaders()
		c.W.WriteHeader(http.StatusOK)
		return nil
	}

	if err := c.Reserve(message.MaxData); err != nil { // memory for one piece of the file
		return err
	}
	_, err = c.Heap().SaveSnapshot(ctx, fileWriter{c, id}, id, since, nil) // nil: no progress reports
	return err
}

// loadSnapshot adds the file in the body to the cluster's snapshots.
func loadSnapshot(c *web.Call) error {
	// Wait for the first 64 KiB (web.ProgressBytes) before reserving memory, so that a sender that sends nothing holds none.
	// ReceiveAll reads one byte more than its argument, and a buffer of this size needs no reservation.
	body := &web.FileReader{Upload: c.Upload()}
	prefix, err := c.ReceiveAll(body.Upload, web.ProgressBytes-1)
	if err == nil {
		err = c.Reserve(streamingMemory)
	}
	if err != nil {
		return err
	}

	heap, err := c.Bind() // applies the request's Idempotency-Key, if it has one
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	wholeBody := io.MultiReader(bytes.NewReader(prefix), body)
	loaded, err := heap.LoadSnapshot(ctx, wholeBody, nil) // nil: no progress reports
	switch {
	case body.Err != nil: // the upload itself has failed, so err is only a consequence
		return body.Err
	case message.CodeOf(err) == message.Corrupt: // the uploaded file is corrupt, not the node's data, so the sender is at fault
		return &web.StatusError{Status: http.StatusBadRequest, Code: message.Corrupt.String(), Text: err.Error()}
	case err != nil:
		return err
	}

	return c.WriteJSON(http.StatusCreated, loadedSnapshot{
		ID:          loaded.ID,
		Taken:       formatTime(loaded.TakenMS),
		Note:        loaded.Note,
		Allocations: loaded.Allocations,
		Size:        loaded.Size,
		Companies:   loaded.Companies,
		Known:       loaded.Known,
		Registers:   loaded.Registers,
	})
}
