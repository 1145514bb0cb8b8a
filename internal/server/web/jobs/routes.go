package jobs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: jobRoutes(),
		TypeNames: map[string]string{
			"message.Job":       "JobModule",
			"jobs.jobRow":       "Job",
			"jobs.jobList":      "JobList",
			"message.JobResult": "JobResult",
		},
		Properties: map[string]jsonschema.Schema{
			"JobResult.result":   jsonschema.Ref("JSONValue"),
			"RunJobRequest.args": jsonschema.Ref("JSONValue"),
		},
	}
}

const (
	// maxJob limits the body of a run: the arguments, the addresses as strings, and some overhead.
	maxJob = message.MaxJobArgs + 64*message.MaxJobAddresses + 4<<10
	// jobTimeout exceeds a job's own time limit, so that a runaway job is reported as such, and not as a request timeout.
	jobTimeout = 10 * time.Second
)

// jobRow describes a built-in job or an uploaded module. Only modules have a size and a hash.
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

// jobRoutes returns the routes. Keyed means that a route takes an Idempotency-Key.
// Unkeyed says why a route takes none.
func jobRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/jobs",
			Name:    "listJobs",
			About:   "list the built-in jobs and uploaded modules",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Listing(web.HandleSimple(listJobs)),
		},
		{
			Method:  "POST",
			Path:    "/v1/jobs",
			Name:    "runJob",
			About:   "run a job on the node that holds most of its input",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Unkeyed: "a job's writes take effect one at a time, so a retry always runs the job again",
			MaxBody: maxJob,
			Body: []input.Field{
				{
					Name:     "job",
					Kind:     input.Text,
					Required: true,
					Example:  `"sum"`,
					About:    "the name of a job, as listed by GET /v1/jobs",
				},
				{
					Name:     "addresses",
					Kind:     input.JobAddresses,
					Required: true,
					Example:  `[1]`,
					About:    "the job's input: register numbers, heap addresses and allocation names. The job cannot access anything else",
				},
				{Name: "args", Kind: input.Any, About: "job-specific arguments, up to 64 KiB"},
			},
			Status:  http.StatusOK,
			Codes:   append(jobCodes, message.JobFailed),
			Timeout: jobTimeout,
			Handler: web.Handle(decodeRun, runJob),
		},
		{
			Method:  "PUT",
			Path:    "/v1/jobs/{name}",
			Name:    "addJob",
			About:   "add or replace a job; the body is a WebAssembly module",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			RawBody: true,
			MaxBody: message.MaxJobModule,
			Status:  http.StatusOK,
			Timeout: web.MaxTimeout,
			Handler: web.Handle(decodeModule, addJob),
		},
		{
			Method:      "DELETE",
			Path:        "/v1/jobs/{name}",
			Name:        "dropJob",
			About:       "remove an uploaded job",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Destructive: true,
			Keyed:       true,
			Status:      http.StatusNoContent,
			Codes:       jobCodes,
			Handler:     web.Handle(decodeDropJob, dropJob),
		},
	}
}

func listJobs(ctx context.Context, _ *web.Call, h web.Heap) (jobList, error) {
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

func decodeRun(d *web.Decoder) message.JobRequest {
	defer d.ReleaseMemory() // the result does not refer to the body
	args := d.Fields()["args"]
	if len(args) > message.MaxJobArgs {
		d.Check(&web.StatusError{
			Status: http.StatusRequestEntityTooLarge,
			Code:   "too_large",
			Text: fmt.Sprintf("args is %s, but the limit is %s; write the data to a register and pass the register's number instead",
				message.SizeText(uint64(len(args))), message.SizeText(message.MaxJobArgs)),
		})
	}

	q := message.JobRequest{Job: d.Text("job"), Args: slices.Clone(args)}
	d.Check(message.CheckJobName(q.Job))
	q.Addresses = web.DecodeField(d, "addresses", func(f *input.Field, got input.Members) ([]message.JobAddress, error) {
		return f.Addresses(got, d.ResolveAddress)
	})
	return q
}

func runJob(ctx context.Context, c *web.Call, h web.Heap, q message.JobRequest) (message.JobResult, error) {
	out, err := h.RunJob(ctx, q)
	if err != nil {
		return out, err
	}
	if out.Holds == nil { // encode {} instead of null
		out.Holds = map[message.NodeID]int{}
	}

	// Charge the result to the node's memory limit while it is being sent.
	if err := c.Reserve(len(out.Result)); err != nil {
		return out, message.Errorf(message.Busy,
			"job %s ran, but its result (%d bytes) was discarded because this node has too many large transfers in progress; run it again on another node",
			q.Job, len(out.Result))
	}
	return out, nil
}

// checkModuleName validates the name in the path.
func checkModuleName(d *web.Decoder) {
	if job.Builtin(d.Vars[0]) {
		d.Invalidf("job %s is built in and cannot be replaced; choose another name", d.Vars[0])
	}
	d.Check(message.CheckJobName(d.Vars[0]))
}

func decodeModule(d *web.Decoder) []byte {
	checkModuleName(d)
	b := d.RawBody()
	if len(b) == 0 {
		d.Invalidf("module %s is empty; send a WebAssembly module as the request body", d.Vars[0])
	}
	d.BindKey(sha256.Sum256(b)) // the hash stands for the module, which may be large

	// The route's long default timeout is for storing and compiling a large module, not for waiting on a directory without a
	// majority. So first read the list of jobs with the usual timeout, only to fail early if the directory is unavailable.
	if d.Valid() && d.Query.Get("timeout") == "" {
		probe, cancel := context.WithTimeout(d.R.Context(), web.DefaultTimeout)
		defer cancel()
		_, err := d.Call.Heap().Jobs(probe)
		if message.CodeOf(err) == message.Unavailable {
			d.Check(fmt.Errorf("cannot add job %s: %w", d.Vars[0], err))
		}
	}
	return b
}

func addJob(ctx context.Context, c *web.Call, h web.Heap, module []byte) (message.Job, error) {
	return h.AddJob(ctx, c.Vars[0], module)
}

func decodeDropJob(d *web.Decoder) web.None {
	checkModuleName(d)
	return web.NoBody(d)
}

func dropJob(ctx context.Context, c *web.Call, h web.Heap, _ web.None) (web.None, error) {
	return web.None{}, h.DropJob(ctx, c.Vars[0])
}
