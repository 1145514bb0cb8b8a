package snapshots

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"dmalloc/internal/server/web"
	"dmalloc/message"
)

const (
	maxFile         = 1 << 42             // bytes; the nodes' free disk space is the practical limit
	streamingMemory = 2 * message.MaxData // what the heap buffers of a file while it stores it
)

// loadedSnapshot is the response to an upload.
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

// fileWriter delays the header until the first write, so that an earlier failure can still get an error response.
type fileWriter struct {
	c  *web.Call
	id string
}

func (w fileWriter) Write(p []byte) (int, error) {
	if w.c.W.Status == 0 {
		w.begin()
	}
	return w.c.W.Write(p)
}

func (w fileWriter) begin() {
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
	since := c.Query.Get("since")

	if c.R.Method == http.MethodHead {
		fileWriter{c, id}.begin()
		c.W.WriteHeader(http.StatusOK)
		return nil
	}

	if err := c.Reserve(message.MaxData); err != nil {
		return err
	}
	_, err = web.HeapOf[Heap](c).SaveSnapshot(ctx, fileWriter{c, id}, id, since, nil)
	return err
}

// loadSnapshot adds the file in the body to the cluster's snapshots.
func loadSnapshot(c *web.Call) error {
	body := &web.FileReader{Upload: c.Upload()}
	start, err := c.ReceiveAll(body.Upload, web.ProgressBytes-1)
	if err == nil {
		err = c.Reserve(streamingMemory)
	}
	if err != nil {
		return err
	}

	heap, err := web.Bind[Heap](c)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	x, err := heap.LoadSnapshot(ctx, io.MultiReader(bytes.NewReader(start), body), nil)
	switch {
	case body.Err != nil:
		return body.Err
	case message.CodeOf(err) == message.Corrupt: // the uploaded file is corrupt, not the node's data
		return &web.StatusError{Status: http.StatusBadRequest, Code: message.Corrupt.String(), Text: err.Error()}
	case err != nil:
		return err
	}

	return c.WriteJSON(http.StatusCreated, loadedSnapshot{
		ID:          x.ID,
		Taken:       formatTime(x.TakenMS),
		Note:        x.Note,
		Allocations: x.Allocations,
		Size:        x.Size,
		Companies:   x.Companies,
		Known:       x.Known,
		Registers:   x.Registers,
	})
}
