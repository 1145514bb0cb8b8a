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

// simLiars implements `sim --liars`.
func simLiars(ctx context.Context, from, count uint64, workers int, without string, story, asJSON bool) (err error) {
	cfg, option := liars.Config{Seed: from, Tell: story}, ""
	if without != "" {
		if cfg.Without, err = signed.ParseRule(without); err != nil {
			return exit{exitUsage, err}
		}
		option = " --without " + without
	}
	if story {
		r := liars.Run(cfg)
		if fmt.Println(strings.Join(r.Story, "\n")); r.Err != nil {
			return exit{exitFailed, r.Err}
		}
		return nil
	}
	begin, show := time.Now(), newProgress(os.Stderr, asJSON)
	total, err := liars.Many(ctx, cfg, count, workers, func(t liars.Totals) {
		show.say(fmt.Sprintf("%d of %d histories, %d operations", t.Histories, count, t.Operations))
	})
	show.done()
	verdict := "pass"
	if total.Failed != nil {
		verdict = "fail"
	}
	if asJSON {
		fmt.Printf("%s\n", message.JSON(map[string]any{"cmd": "sim", "ok": total.Failed == nil, "verdict": verdict, "from": from, "histories": total.Histories,
			"operations": total.Operations, "lies": total.Lies, "evidence": total.Convicted, "seconds": time.Since(begin).Seconds()}))
	} else {
		fmt.Printf("%s: %d Byzantine histories from seed %d, %d operations, %d replies from lying replicas, %d pieces of evidence in %.1f s\n",
			verdict, total.Histories, from, total.Operations, total.Lies, total.Convicted, time.Since(begin).Seconds())
	}
	if f := total.Failed; f != nil {
		fmt.Fprintln(os.Stderr, strings.Join(f.Story, "\n"))
		err = fmt.Errorf("seed %d failed: %v; to reproduce it, run: dmalloc sim --liars --story --seed %d%s", f.Config.Seed, f.Err, f.Config.Seed, option)
	}
	if err != nil {
		return exit{exitFailed, err}
	}
	return nil
}
