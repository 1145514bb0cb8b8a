package integration_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A node leaves the last of its disk to the log (RESOURCES5).
func TestTransfersOverHTTPHaveABudget(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1)
		file := "key,value\n"
		for i := range 4 {
			file += fmt.Sprintf("k%d,%s\n", i, strings.Repeat("x", 300_000))
		}
		if got := a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"text"}`, "POST /v1/import/t "+file, "GET /v1/export/t"); strings.TrimSpace(got) != strings.TrimSpace(file) {
			t.Errorf("the export has %d bytes, want %d", len(got), len(file))
		}
		a.LowDisks.Store(message.NodeID(0), true)
		for _, request := range []string{"POST /v1/import/t " + file, "GET /v1/export/t"} {
			if w := a.Send(0, request); w.Code != http.StatusInsufficientStorage || !strings.Contains(w.Body.String(), "that this node can spare") {
				t.Errorf("%.20s on a nearly full disk: %d %.200s", request, w.Code, w.Body)
			}
		}
	})
}
