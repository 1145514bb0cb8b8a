//go:build long && !race

package integration_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"
)

// This file measures what one flipped bit in one owner's state does. Each flip gets a cluster of its own (flips_trial_test.go),
// in a process of its own, because a flipped pointer can end that process.

var (
	flipCount = flag.Int("flips", 8, "the number of bits that TestRandomFlips flips")
	firstFlip = flag.Int("flips.first", 0, "the seed of its first flip")
	flipTrial = flag.Int("flips.trial", -1, "run the flip with this seed in this process")
)

// flipOutcome is what a flip has led to.
type flipOutcome string

const (
	harmless    flipOutcome = "harmless"     // every answer was right, nothing was reported, and the owners are equal
	detected    flipOutcome = "detected"     // the same, except that damage was reported and repaired
	crashed     flipOutcome = "crash"        // the process ended, or hung
	outage      flipOutcome = "outage"       // a request got no answer
	wrongAnswer flipOutcome = "wrong answer" // a client got one
	spread      flipOutcome = "spread"       // the damage is in a snapshot or in another owner, or was never found
)

var flipOutcomes = []flipOutcome{harmless, detected, crashed, outage, wrongAnswer, spread}

// A trial prints one line for each of these.
const (
	structureLine = "flipped structure: "
	bitLine       = "flipped bit: "
	outcomeLine   = "outcome of the flip: "
)

// hungAfter ends a trial whose flip has caused an endless loop. A trial takes seconds.
const hungAfter = 2 * time.Minute

type flipResult struct {
	seed           int
	structure, bit string
	outcome        flipOutcome
	output         string
}

func TestRandomFlips(t *testing.T) {
	if *flipTrial >= 0 {
		runFlipTrial(t, *flipTrial)
		return
	}

	results := make([]flipResult, *flipCount)
	var trials sync.WaitGroup
	running := make(chan struct{}, runtime.GOMAXPROCS(0))
	for i := range results {
		running <- struct{}{}
		trials.Go(func() {
			defer func() { <-running }()
			results[i] = flipInProcess(t, *firstFlip+i)
		})
	}
	trials.Wait()

	for _, r := range results {
		switch {
		case r.bit == "":
			t.Errorf("seed %d did not get as far as its flip:\n%s", r.seed, r.output)
		case r.outcome == crashed:
			t.Logf("seed %d, %s: a crash: %s", r.seed, r.bit, cmp.Or(lineAfter(r.output, "panic: "), lineAfter(r.output, "fatal error: ")))
		case r.outcome != harmless && r.outcome != detected:
			t.Errorf("seed %d, %s: %s; to repeat it, pass -flips.trial=%d\n%s", r.seed, r.bit, r.outcome, r.seed, r.output)
		}
	}
	t.Logf("by the choice of the bit:\n%s", flipTable(results, func(r flipResult) string { return flipChoice(r.seed) }))
	t.Logf("by structure:\n%s", flipTable(results, func(r flipResult) string { return r.structure }))
}

// flipInProcess runs one trial in a new process.
func flipInProcess(t *testing.T, seed int) flipResult {
	ctx, cancel := context.WithTimeout(t.Context(), hungAfter)
	defer cancel()
	trial := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestRandomFlips$", fmt.Sprint("-flips.trial=", seed))
	trial.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // a crash leaves the nodes' files behind
	printed, _ := trial.CombinedOutput()                    // the output says more than the exit status

	output := string(printed)
	outcome := flipOutcome(lineAfter(output, outcomeLine))
	if outcome == "" && strings.Contains(output, "--- FAIL") && !strings.Contains(output, "panic: ") {
		outcome = outage // the test cluster has given up waiting
	}
	return flipResult{
		seed:      seed,
		structure: lineAfter(output, structureLine),
		bit:       lineAfter(output, bitLine),
		outcome:   cmp.Or(outcome, crashed),
		output:    output[:min(len(output), 4000)],
	}
}

// lineAfter returns the rest of the first line that contains a prefix, or "".
func lineAfter(text, prefix string) string {
	_, rest, _ := strings.Cut(text, prefix)
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// flipTable counts the outcomes in each group of results.
func flipTable(results []flipResult, groupOf func(flipResult) string) string {
	counts := map[string]map[flipOutcome]int{}
	for _, r := range results {
		group := groupOf(r)
		if counts[group] == nil {
			counts[group] = map[flipOutcome]int{}
		}
		counts[group][r.outcome]++
	}

	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	for _, outcome := range flipOutcomes {
		fmt.Fprintf(w, "\t%s", outcome)
	}
	for _, group := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(w, "\n%s", group)
		for _, outcome := range flipOutcomes {
			fmt.Fprintf(w, "\t%d", counts[group][outcome])
		}
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return table.String()
}
