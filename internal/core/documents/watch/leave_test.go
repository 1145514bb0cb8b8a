package watch

import (
	"fmt"
	"testing"
)

func TestQueuesDropForgottenCopies(t *testing.T) {
	var b Board
	b.Join(&Watcher{}, []Seen{{Company: 1, Key: "stays", Rev: 1}})
	b.Begin(1, 5)
	for i := range 1000 {
		var w Watcher
		b.Join(&w, []Seen{{Company: 1, Key: fmt.Sprint("checked", i), Rev: 1}, {Company: 1, Key: fmt.Sprint("read", i)}})
		b.Next(&w)
		b.Leave(&w)
	}
	if f := b.feeds[1]; len(f.reads)+len(f.checks) > 10 {
		t.Errorf("%d reads and %d checks wait for one watched document", len(f.reads), len(f.checks))
	}
	if all := b.Checks(1, 10); len(all) != 1 || all[0].Copy.Key != "stays" {
		t.Errorf("the checks are %+v", all)
	}
}
