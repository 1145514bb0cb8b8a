package integration_test

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The download of a snapshot has no Content-Length, so only an aborted connection shows that it has failed halfway.
func TestFailedDownloadDoesNotLookComplete(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 3, HTTP: true, Options: []testcluster.Option{func(s *message.Settings) { s.Replicas = 1 }}})
		s := ok(c.Dial(0).Snap(t.Context(), ""))(t)
		c.Kill(2)
		a, err := c.HTTPClient().Get("http://" + c.Nodes[0].Status().HTTP + "/v1/snapshots/" + s.ID + "/file")
		if errors.Is(err, io.EOF) { // aborted before the header was flushed
			return
		} else if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		if file, err := io.ReadAll(a.Body); err == nil && a.StatusCode == http.StatusOK {
			t.Errorf("a download of %d bytes succeeded, although a company's only copy is unreachable", len(file))
		}
	})
}
