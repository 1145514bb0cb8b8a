package node_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// lastFormatWithoutConditions is the last data format whose clusters stored the reply to a document request without regard to its
// conditional headers.
const lastFormatWithoutConditions = 7

func TestConditionsIdentifyADocumentRequest(t *testing.T) {
	for _, created := range []int{lastFormatWithoutConditions, message.LatestFormat} {
		t.Run(fmt.Sprint("created in format ", created), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				const edit, key = `PATCH /v1/documents/n/d {"changes":[["-","a"]]}`, "Idempotency-Key: k"
				a := testcluster.NewAPI(t, 1, testcluster.Format(created))
				a.Do(t, "PUT /v1/namespaces/n {}", `PUT /v1/documents/n/d [{"_id":"a"}]`)
				if w := a.Send(0, edit, key, "If-None-Match: *"); w.Code != http.StatusPreconditionFailed {
					t.Fatalf("with a false condition: %d %s, want 412", w.Code, w.Body)
				}

				first := a.Send(0, edit, key, "If-Match: *")
				if first.Code != http.StatusOK {
					t.Fatalf("with the same key and a true condition: %d %s, want 200", first.Code, first.Body)
				}
				a.Do(t, `PUT /v1/documents/n/d [{"_id":"a"}]`)
				if retry := a.Send(0, edit, key, "If-Match: *"); fixture.Outcome(retry) != fixture.Outcome(first) {
					t.Errorf("its retry: %d %s, want the first response, %s", retry.Code, retry.Body, first.Body)
				}
			})
		})
	}
}

func TestDocumentRetryFindsTheReplyOfAnEarlierRelease(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1, testcluster.Format(lastFormatWithoutConditions))
		a.Do(t, "PUT /v1/namespaces/n {}", "PUT /v1/documents/n/d []")

		// The first attempt, under the client ID that the earlier releases derived from the key, the method and the path.
		sum := sha256.Sum256(fmt.Appendf(nil, "%q\n%q\n%q\n", "k", "DELETE", "/v1/documents/n/d"))
		id := message.ClientID(sum[:len(message.ClientID{})])
		keyed := a.Nodes[0].Heap().IdempotentAttempt(id, client.Attempt{})
		if err := keyed.DropDocument(t.Context(), "n/d", client.ExistingVersion); err != nil {
			t.Fatal(err)
		}

		a.Do(t, "PUT /v1/documents/n/d []")
		if w := a.Send(0, "DELETE /v1/documents/n/d", "Idempotency-Key: k", "If-Match: *"); w.Code != http.StatusNoContent {
			t.Fatalf("the retry: %d %s, want 204", w.Code, w.Body)
		}
		if w := a.Send(0, "GET /v1/documents/n/d"); w.Code != http.StatusOK {
			t.Errorf("the retry has removed the new document: %d %s", w.Code, w.Body)
		}
	})
}
