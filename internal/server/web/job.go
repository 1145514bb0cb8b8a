package web

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dmalloc/internal/server/job"
	"dmalloc/message"
)

const (
	// maxJob bounds the body that asks for a job: its arguments, its addresses, each as a string, and the rest.
	maxJob = message.MaxJobArgs + 64*message.MaxJobAddresses + 4<<10
	// jobTimeout is longer than a job may take by itself, so that one that does not end is told as that.
	jobTimeout = 10 * time.Second
)

// jobRow is a job that can be run: one that each node knows, or a module. Size and sum are those of a module.
type jobRow struct {
	Name    string `json:"name"`
	BuiltIn bool   `json:"built_in"`
	About   string `json:"about,omitempty"`
	Size    uint64 `json:"size,omitempty"`
	SHA256  string `json:"sha256,omitempty"`
}

type jobList struct {
	Jobs []jobRow `json:"jobs"`
}

var jobCodes = []message.Code{message.NoSuchJob}

func jobRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/jobs", name: "listJobs", scope: scopeFull, role: message.ReadOnly, about: "list the built-in jobs and uploaded modules",
			status: http.StatusOK, handler: handleSimple(listJobs)},
		{method: "POST", path: "/v1/jobs", name: "runJob", scope: scopeFull, role: message.ReadWrite, unkeyed: "a job's writes take effect one at a time, so a retry always runs the job again",
			about: "run a job on the node that holds most of its input", maxBody: maxJob,
			body: []field{{name: "job", kind: Text, required: true, example: `"sum"`, about: "the name of a job, as listed by GET /v1/jobs"},
				{name: "addresses", kind: JobAddresses, required: true, example: `[1]`, about: "the job's input: register numbers, heap addresses and allocation names. The job cannot access anything else"},
				{name: "args", kind: Any, about: "job-specific arguments, up to 64 KiB"}},
			status: http.StatusOK, codes: append(jobCodes, message.JobFailed), timeout: jobTimeout, handler: handle(decodeRun, runJob)},
		{method: "PUT", path: "/v1/jobs/{name}", name: "addJob", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "add or replace a job; the body is a WebAssembly module", rawBody: true, maxBody: message.MaxJobModule,
			status: http.StatusOK, timeout: maxTimeout, handler: handle(decodeModule, addJob)},
		{method: "DELETE", path: "/v1/jobs/{name}", name: "dropJob", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "remove an uploaded job",
			status: http.StatusNoContent, codes: jobCodes, handler: handle(decodeDropJob, dropJob)},
	}
}

func listJobs(ctx context.Context, _ *call, h Heap) (jobList, error) {
	modules, err := h.Jobs(ctx)
	out := jobList{Jobs: []jobRow{}}
	for _, name := range job.Builtins() {
		out.Jobs = append(out.Jobs, jobRow{Name: name, BuiltIn: true, About: job.Help(name)})
	}
	for _, m := range modules {
		out.Jobs = append(out.Jobs, jobRow{Name: m.Name, Size: m.Size, SHA256: m.SHA256})
	}
	return out, err
}

func decodeRun(d *decoder) message.JobRequest {
	defer d.releaseMemory() // the result does not refer to the body
	args := d.fields()["args"]
	if len(args) > message.MaxJobArgs {
		d.check(&statusError{http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("args is %s, but the limit is %s; write the data to a register and pass the register's number instead", message.SizeText(uint64(len(args))), message.SizeText(message.MaxJobArgs))})
	}
	q := message.JobRequest{Job: d.text("job"), Args: slices.Clone(args)}
	d.check(message.CheckJobName(q.Job))
	q.Addresses = decodeField(d, "addresses", func(f *field, got members) ([]message.JobAddress, error) { return f.addresses(got, d.resolveAddress) })
	return q
}

func runJob(ctx context.Context, c *call, h Heap, q message.JobRequest) (message.JobResult, error) {
	out, err := h.RunJob(ctx, q)
	if err != nil {
		return out, err
	}
	if out.Holds == nil {
		out.Holds = map[message.NodeID]int{}
	}
	if err := c.reserve(len(out.Result)); err != nil {
		return out, message.Errorf(message.Busy, "job %s ran, but its result (%d bytes) was discarded because this node has too many large transfers in progress; run it again on another node", q.Job, len(out.Result))
	}
	return out, nil
}

// checkModuleName validates the name in the path.
func checkModuleName(d *decoder) {
	if job.Builtin(d.vars[0]) {
		d.invalidf("job %s is built in and cannot be replaced; choose another name", d.vars[0])
	}
	d.check(message.CheckJobName(d.vars[0]))
}

func decodeModule(d *decoder) []byte {
	checkModuleName(d)
	b := d.rawBody()
	if len(b) == 0 {
		d.invalidf("module %s is empty; send a WebAssembly module as the request body", d.vars[0])
	}
	d.bindKey(sha256.Sum256(b))
	// The route's long default is for storing and compiling a large module, not for waiting on a directory without a majority.
	if d.valid() && d.query.Get("timeout") == "" {
		soon, cancel := context.WithTimeout(d.r.Context(), defaultTimeout)
		defer cancel()
		if _, err := heapOf[Heap](d.call).Jobs(soon); message.CodeOf(err) == message.Unavailable {
			d.check(fmt.Errorf("cannot add job %s: %w", d.vars[0], err))
		}
	}
	return b
}

func addJob(ctx context.Context, c *call, h Heap, module []byte) (message.Job, error) {
	return h.AddJob(ctx, c.vars[0], module)
}

func decodeDropJob(d *decoder) none {
	checkModuleName(d)
	return noBody(d)
}

func dropJob(ctx context.Context, c *call, h Heap, _ none) (none, error) {
	return none{}, h.DropJob(ctx, c.vars[0])
}
