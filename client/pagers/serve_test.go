package pagers

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHandlersOfOneDocumentDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := new(term)
		claim := func(document string) (func(), bool) {
			return x.claim(t.Context(), &Call{Document: document, Deadline: time.Now().Add(time.Minute)})
		}
		release, _ := claim("a")
		if _, ok := claim("a"); ok {
			t.Error("a second handler started")
		}
		if _, ok := claim("b"); !ok {
			t.Error("another document had to wait")
		}
		time.AfterFunc(time.Second, release)
		if _, ok := claim("a"); !ok {
			t.Error("the next handler did not start")
		}
	})
}
