package repl

import (
	"slices"
	"testing"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

func TestNamesCompleteOnlyWhereTheyMustExist(t *testing.T) {
	heap := stub.New()
	heap.Metadata.Names = []message.Name{{Name: "config", Address: 0x500000001000}}
	for before, want := range map[string][]string{
		"name rm ": {"config "}, "r ": {"config "}, "name _ ": nil, "m 8 as ": nil, "ns add ": nil,
	} {
		if got := (&completer{cache: newNameCache(t.Context(), heap)}).candidates(before, "c"); !slices.Equal(got, want) {
			t.Errorf("%q offers %q; expected %q", before, got, want)
		}
	}
}
