package integration_test

import (
	"fmt"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
)

func TestCommittedListsTheCompaniesOfAllocations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		s := ok(testcluster.New(t, 1, testcluster.Companies(2)).Dial(0).Begin(ctx))(t)
		for range 3 {
			ok(s.Malloc(ctx, 8, client.MallocOptions{}))(t)
		}
		if got := fmt.Sprint(ok(s.Commit(ctx))(t)); got != "{3 [1 2]}" {
			t.Errorf("Commit returned %s, want 3 changes in the companies 1 and 2", got)
		}
	})
}
