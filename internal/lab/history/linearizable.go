package history

import (
	"fmt"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// Legal is the verdict on a history that some order of its calls explains. The others are "Illegal", and "Unknown" after a timeout.
const Legal = porcupine.Ok

// CheckCell returns the verdict on the calls to one cell or register. It ignores their keys.
func CheckCell(ops []Op, limit time.Duration) porcupine.CheckResult {
	verdict, _ := judgeOne(Registers, ops, limit) // Registers selects the plain model, which also suits a cell
	return verdict
}

// Linearizable is for callers that build a history themselves, and need none of Check's other checks. It returns nil if it can
// show within the time limit that the calls to every key are linearizable. Otherwise it returns an error, which includes a short
// counterexample if there is one.
func Linearizable(ops []Op, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	keys, parts := split(ops) // parts has the calls of each key
	for _, k := range keys {
		sortByCall(parts[k])
		timeLeft := max(time.Until(deadline), time.Millisecond)
		verdict, _ := judgeOne(k.Space, parts[k], timeLeft)
		switch verdict {
		case porcupine.Unknown:
			return fmt.Errorf("the %d calls to %s could not be checked within %v; use fewer clients", len(parts[k]), k, limit)
		case porcupine.Illegal:
			example := Join(Shrink(k.Space, parts[k], deadline), "\n  ", Op.Line)
			return fmt.Errorf("the %d calls to %s are not linearizable; counterexample:\n  %s", len(parts[k]), k, example)
		}
	}
	return nil
}

// ParseGot sets the result of a read from a value that was stored in decimal. An empty text means that nothing was written.
func (o *Op) ParseGot(text string) {
	o.Got, _ = strconv.ParseUint(text, 10, 64) // invalid text is detected below
	if text == "" {
		return
	}

	// Clients write only positive numbers, in their shortest form.
	if o.Got == 0 || text != strconv.FormatUint(o.Got, 10) {
		o.Torn = message.Quote(text)
	}
}
