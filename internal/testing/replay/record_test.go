package replay

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/message"
)

var (
	record = flag.String("record", "", "record the logs of these releases, such as 9 or 3,4,5")
	seeds  = flag.Int("seeds", 2, "with -record, the number of random logs of each kind")
)

// story is a script that meets some rules on purpose.
type story struct {
	name string
	play func(*script)
	// since and until are the first and the last release that have what the story is about. 0 sets no bound.
	since, until int
	// large says that the log takes long to replay. It is then recorded only in each release's own format.
	large bool
}

// TestRecord is not a test of the present code. It writes the files that TestReplay reads.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("runs with -record")
	}

	recorders := map[int]*recorder{}
	recorderOf := func(release int) *recorder {
		if recorders[release] == nil {
			recorders[release] = startRecorder(t, release)
		}
		return recorders[release]
	}

	for word := range strings.SplitSeq(*record, ",") {
		release, err := strconv.Atoi(word)
		if err != nil {
			t.Fatalf("-record %s: %q is not the number of a format", *record, word)
		}

		logs := func(yield func(*log) bool) {
			for _, p := range plansOf(release) {
				if p.large && testing.Short() {
					return
				}
				s := &script{t: t, recorderOf: recorderOf, release: p.release, format: p.format}
				s.log = log{Name: p.name, Large: p.large}
				p.play(s)
				s.finish()
				if !yield(&s.log) {
					return
				}
			}
		}
		if err := writeLogs(release, logs); err != nil {
			t.Fatal(err)
		}
	}
}

// plan is one log to record. It begins in a release and a format, which play may raise.
type plan struct {
	name            string
	release, format int
	play            func(*script)
	large           bool
}

// plansOf lists the logs of a release. The large ones come last, so that most faults are found before they are read.
func plansOf(release int) []plan {
	var small, large []plan
	for _, x := range slices.Concat(companyStories, directoryStories) {
		in := func(format int) plan {
			return plan{fmt.Sprintf("%s-in-%d", x.name, format), release, format, x.play, x.large}
		}
		switch {
		case release < x.since, x.until != 0 && release > x.until:
		case x.large:
			large = append(large, in(release))
		case release == message.OldestFormat:
			small = append(small, in(release))
		default: // a release also runs in the format before its own, until the cluster is upgraded
			small = append(small, in(release), in(release-1))
		}
	}

	for seed := range *seeds {
		small = append(small,
			randomPlan("random-company", release, seed, newCompanyMix),
			randomPlan("random-directory", release, seed, newDirectoryMix))
	}
	return append(small, large...)
}

// randomPlan returns a log of random requests. newMix starts the state machine, and returns the function that adds some entries.
//
// With an even seed, the log stays in one release and its format. With an odd one, it begins in an older release, and is upgraded
// by one or more later ones. The last is always the given release.
func randomPlan(name string, release, seed int, newMix func(*script, *rand.Rand) func(entries int)) plan {
	const entries = 360
	r := rand.New(rand.NewPCG(uint64(release), uint64(seed)))

	first := release
	if seed%2 == 1 && release > message.OldestFormat {
		first = message.OldestFormat + r.IntN(release-message.OldestFormat)
	}
	var later []int
	for next := first + 1; next <= release; next++ {
		if next == release || r.IntN(3) == 0 {
			later = append(later, next)
		}
	}

	play := func(s *script) {
		mix := newMix(s, r)
		phase := entries / (2 + 2*len(later))
		mix(phase)
		s.snapshot()
		mix(phase)
		for _, next := range later {
			s.install(next)
			mix(phase)
			s.upgrade()
			mix(phase)
		}
	}
	return plan{fmt.Sprintf("%s-%d-from-%d", name, seed, first), first, first, play, false}
}
