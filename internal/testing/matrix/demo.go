package matrix

import (
	"context"

	"dmalloc/internal/lab/demo"
	"dmalloc/internal/lab/history"
)

// demoAmongKills runs the shell's sample load beside the workloads, while nodes are killed and revived. The demo must find none of
// its changes lost, and must free all its blocks. The workloads notice if it touches theirs (DEMO1 in package demo).
func demoAmongKills(r *run) {
	var d *demo.Demo
	r.operate("start the demo", func(ctx context.Context) (err error) {
		d, err = demo.Start(ctx, r.admin.Heap, func() bool { return false }) // no company is held
		return err
	})
	if d == nil {
		return
	}
	defer d.Close()

	kill(r)
	r.pass(2 * election)
	d.Stop()
	d.AwaitFinished(r.ctx, patience)

	report := d.Report()
	if !report.Finished {
		r.fail(history.Stuck, "the demo still has %d blocks, want none; its last error is %v", report.Blocks, report.LastError)
	}
	if report.Lost.Count > 0 || report.Disturbed.Count > 0 {
		r.fail(history.Defect, "the demo has found the losses %q and the foreign changes %q, want neither",
			report.Lost.Examples, report.Disturbed.Examples)
	}
}
