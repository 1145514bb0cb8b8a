package integration_test

import (
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestImportCountsReplacedKeys(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1, testcluster.Companies(2))
		ctx, h := t.Context(), a.Heap()
		a.Do(t, "PUT /v1/namespaces/docs {}", "PUT /v1/documents/docs/a []")
		keyed := []string{"Idempotency-Key: 0123456789abcdef0123"}
		for _, c := range []struct {
			request, want string
			headers       []string
		}{
			{"t?create=true key,value\na,x\nb,x\n", `"replaced":0`, nil},
			{"t key,value\nb,x\nc,x\n", `"replaced":1`, keyed},
			{"t key,value\nb,x\nc,x\n", `"replaced":1`, keyed},
			{`t {"key":"c","value":"y"}`, `"replaced":1`, nil},
			{"t key,value,expires\na,x,1999-01-01T00:00:00Z\n", `"replaced":0`, nil},
			{"rows?create=true&key=@row n\n5\n5\n", `"replaced":0`, nil},
			{"rows?create=true&key=@row n\n6\n6\n6\n", "overwrote 2 of the table's rows", nil},
			{`docs {"_id":"a","entries":[]}` + "\n" + `{"_id":"b","entries":[]}`, `"replaced":1`, nil},
		} {
			if got := a.Send(0, "POST /v1/import/"+c.request, c.headers...).Body.String(); !strings.Contains(got, c.want) {
				t.Errorf("%q: got %s, want %s", c.request, got, c.want)
			}
		}

		// The keys move after the import has read the slot map: those of whole batches, of a full one, and of a part of one.
		const allSlots = 256
		existing := 0
		for _, c := range []struct {
			rows, slots int
			to          message.CompanyID
		}{{40, allSlots, 1}, {2100, allSlots, 2}, {50, allSlots / 4, 1}} {
			moved := make([]int, c.slots)
			for i := range moved {
				moved[i] = i
			}
			x, err := h.ImportTable(ctx, "t", strings.NewReader(numbered(c.rows, "x")), client.ImportOptions{Progress: func(text string) {
				if strings.HasSuffix(text, "written") {
					if err := h.MoveSlots(ctx, "t", moved, c.to); err != nil {
						t.Error(err)
					}
				}
			}})
			if err != nil || int(x.Keys) != c.rows || int(x.Replaced) != min(existing, c.rows) {
				t.Errorf("%+v: got %+v, %v", c, x, err)
			}
			existing = c.rows
		}
	})
}
