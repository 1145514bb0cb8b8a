package directory

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// The directory has stored texts of its own for invalid names. They must be displayed like the errors of the client's checks.
func TestInvalidNamesReadLikeTheClientsErrors(t *testing.T) {
	check := func(op message.Op, v any, want error, stored string) {
		t.Helper()
		d, m := sample(), message.New(op)
		d.Raised, m.Data = message.LatestFormat, message.JSON(v)
		r := New(d).Apply(1, &message.Batch{Messages: []*message.Message{m}}).Results[0]
		if reply := r.Answer(m); !strings.Contains(r.Text, stored) || reply.Text != want.Error() {
			t.Errorf("the result is %q and the reply %q; want %q and %q", r.Text, reply.Text, stored, want)
		}
	}
	for name, stored := range map[string]string{"_": "is a word of the shell", "NET": "is a word of the shell", "": "cannot be a name: use", "a b": "cannot be a name: use"} {
		check(message.NAME, message.Name{Name: name}, message.CheckName(name), stored)
	}
	check(message.JOBADD, map[string]string{"name": "-x"}, message.CheckJobName("-x"), "is not a name for a job")
}
