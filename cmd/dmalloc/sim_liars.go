package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/lab/liars"
	"dmalloc/message"
)

// runLiars implements `sim --liars`, which simulates signed registers with replicas that lie (Byzantine faults). Here --without
// names a rule of the protocol to turn off. With --story it prints one history, and otherwise a summary of --count histories.
func (f *simFlags) runLiars(ctx context.Context) (err error) {
	cfg := liars.Config{Seed: f.from, Tell: f.story} // Tell records the story, which is the list of a history's events
	replayOption := ""                               // for the command that reproduces a failure
	if f.without != "" {
		cfg.Without, err = signed.ParseRule(f.without)
		if err != nil {
			return exit{exitUsage, err}
		}
		replayOption = " --without " + f.without
	}

	if f.story {
		r := liars.Run(cfg)
		fmt.Println(strings.Join(r.Story, "\n"))
		if r.Err != nil {
			return exit{exitFailed, r.Err}
		}
		return nil
	}

	begin := time.Now()
	show := newProgress(os.Stderr, f.output == "json")
	total, err := liars.Many(ctx, cfg, f.count, f.workers, func(t liars.Totals) {
		show.say(fmt.Sprintf("%d of %d histories, %d operations", t.Histories, f.count, t.Operations))
	})
	show.done()

	verdict := "pass"
	if total.Failed != nil {
		verdict = "fail"
	}
	seconds := time.Since(begin).Seconds()
	if f.output == "json" {
		fmt.Printf("%s\n", message.JSON(map[string]any{
			"cmd":        "sim",
			"ok":         total.Failed == nil,
			"verdict":    verdict,
			"from":       f.from,
			"histories":  total.Histories,
			"operations": total.Operations,
			"lies":       total.Lies,
			"evidence":   total.Convicted,
			"seconds":    seconds,
		}))
	} else {
		fmt.Printf("%s: %d Byzantine histories from seed %d, %d operations, %d replies from lying replicas, %d pieces of evidence in %.1f s\n",
			verdict, total.Histories, f.from, total.Operations, total.Lies, total.Convicted, seconds)
	}

	if failed := total.Failed; failed != nil {
		fmt.Fprintln(os.Stderr, strings.Join(failed.Story, "\n"))
		seed := failed.Config.Seed
		err = fmt.Errorf("seed %d failed: %v; to reproduce it, run: dmalloc sim --liars --story --seed %d%s",
			seed, failed.Err, seed, replayOption)
	}
	if err != nil {
		return exit{exitFailed, err}
	}
	return nil
}
