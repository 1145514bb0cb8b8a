package history

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

// checkLosses checks the calls to a cell under write-back, where a lease holder may lose writes that it has absorbed into its
// cache (HISTORY16). If the verdict is Unknown, why names the limit that was exceeded; it is empty if that was the time limit.
//
// Porcupine does not finish on some of these histories: an absorbed write can revert to many values, and a loss can happen anywhere
// in a long period. orderSearch does finish, because it treats losses as optional calls. But orderSearch knows only objects with
// a numeric value. So checkLosses numbers each backState that it meets, and passes that number as the object's value.
func (s *orderSearch) checkLosses(ops []Op) (verdict porcupine.CheckResult, why string) {
	ops = slices.Clone(resolve(ops)) // resolve removes or completes most writes with an unknown outcome
	for i, o := range ops {
		ops[i].Optional = optional(o)
	}

	states := []backState{logged(0)}                                    // at first the Raft log has 0, and nothing is cached
	numbers := map[string]uint64{logged(0).key(): 0}                    // indexes into states, by key
	s.passive = func(o Op) bool { return !o.Changes() && o.Do != Loss } // the search applies such a call as early as it can
	s.apply = func(from objectState, o Op) []objectState {
		next, ok := backStep(states[from.now.value], o)
		if !ok {
			return nil
		}
		key := next.key()
		if _, known := numbers[key]; !known {
			numbers[key] = uint64(len(states))
			states = append(states, next)
		}
		return []objectState{{now: content{value: numbers[key]}}}
	}

	verdict, at := s.run(ops, Forever)
	if verdict == porcupine.Unknown && !s.late() { // it has reached the limit on its work, and not its deadline
		why = fmt.Sprintf("at %s, too many orders were possible", seconds(at))
	}
	return verdict, why
}

// optional reports whether a call may never take effect.
func optional(o Op) bool {
	possibleLoss := o.Do == Loss && !o.Sure
	unanswered := o.Unknown && o.Return == Forever
	return possibleLoss || unanswered
}
