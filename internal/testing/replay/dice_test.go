package replay

import "math/rand/v2"

const (
	// checksumEvery is the number of entries between the checksums of a random log.
	checksumEvery = 20
	// attemptsSince is the first format in which a request may have a message.Attempt.
	attemptsSince = 7
)

// dice make the choices of a random log.
type dice struct{ *rand.Rand }

// percent returns true in p of 100 cases.
func (d dice) percent(p int) bool { return d.IntN(100) < p }

// pick returns one of the choices, or the zero value if there are none.
func pick[T any](d dice, choices ...T) (choice T) {
	if len(choices) == 0 {
		return choice
	}
	return choices[d.IntN(len(choices))]
}

// recent picks one of the last few choices, which are the likeliest to be still valid.
func recent[T any](d dice, choices []T) T {
	const few = 6
	return pick(d, choices[max(0, len(choices)-few):]...)
}
