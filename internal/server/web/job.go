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
	// jobTime is longer than a job may take by itself, so that one that does not end is told as that.
	jobTime = 10 * time.Second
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
		{method: "GET", path: "/v1/jobs", name: "listJobs", scope: full, about: "list the built-in jobs and uploaded modules",
			status: http.StatusOK, answer: jobList{}, handle: (*call).listJobs},
		{method: "POST", path: "/v1/jobs", name: "runJob", scope: full, unkeyed: jobRun, about: "run a job on the node that holds most of its input", most: maxJob,
			body:   []field{{"job", text, must, "the name of a job, as listed by GET /v1/jobs"}, {"addresses", addresses, must, "the job's input: register numbers, heap addresses and allocation names. The job cannot access anything else"}, {"args", anything, may, "job-specific arguments, up to 64 KiB"}},
			status: http.StatusOK, answer: message.JobResult{}, codes: append(jobCodes, message.JobFailed), patience: jobTime, handle: (*call).runJob},
		{method: "PUT", path: "/v1/jobs/{name}", name: "addJob", scope: full, keyed: true, catalog: true, about: "add or replace a job; the body is a WebAssembly module", bytes: true, most: message.MaxJobModule,
			status: http.StatusOK, answer: message.Job{}, patience: maxTimeout, handle: (*call).addJob},
		{method: "DELETE", path: "/v1/jobs/{name}", name: "dropJob", scope: full, keyed: true, catalog: true, about: "remove an uploaded job",
			status: http.StatusNoContent, codes: jobCodes, handle: (*call).dropJob},
	}
}

func (c *call) listJobs() error {
	ctx, cancel := c.context()
	defer cancel()
	modules, err := c.s.cfg.Heap.Jobs(ctx)
	if err != nil {
		return err
	}
	out := jobList{Jobs: []jobRow{}}
	for _, name := range job.Builtins() {
		out.Jobs = append(out.Jobs, jobRow{Name: name, BuiltIn: true, About: job.Help(name)})
	}
	for _, m := range modules {
		out.Jobs = append(out.Jobs, jobRow{Name: m.Name, Size: m.Size, SHA256: m.SHA256})
	}
	return c.json(http.StatusOK, out)
}

func (c *call) runJob() error {
	q, err := c.jobRequest()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	out, err := c.s.cfg.Heap.RunJob(ctx, q)
	if err != nil {
		return err
	}
	if out.Holds == nil {
		out.Holds = map[message.NodeID]int{}
	}
	if err := c.reserve(len(out.Result)); err != nil {
		return message.Errorf(message.Busy, "job %s ran, but its result (%d bytes) was discarded because this node has too many large transfers in progress; run it again on another node", q.Job, len(out.Result))
	}
	return c.json(http.StatusOK, out)
}

// jobRequest reads the body that asks for a job. It keeps nothing of it.
func (c *call) jobRequest() (q message.JobRequest, err error) {
	got, release, err := c.members()
	if err != nil {
		return q, err
	}
	defer release()
	if len(got["args"]) > message.MaxJobArgs {
		return q, &failure{http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("args is %s, but the limit is %s; write the data to a register and pass the register's number instead", message.SizeText(uint64(len(got["args"]))), message.SizeText(message.MaxJobArgs))}
	}
	name, err := c.route.body[0].string(got)
	if err != nil {
		return q, err
	}
	if err := message.CheckJobName(string(name)); err != nil {
		return q, err
	}
	q.Job, q.Args = string(name), slices.Clone(got["args"])
	q.Addresses, err = c.route.body[1].addresses(got, c.named)
	return q, err
}

// module is the name in the path.
func (c *call) module() (string, error) {
	name := c.vars[0]
	if job.Builtin(name) {
		return "", message.Errorf(message.InvalidArgument, "job %s is built in and cannot be replaced; choose another name", name)
	}
	return name, message.CheckJobName(name)
}

func (c *call) addJob() error {
	name, err := c.module()
	if err != nil {
		return err
	}
	b, release, err := c.body()
	if err != nil {
		return err
	}
	defer release()
	if len(b) == 0 {
		return message.Errorf(message.InvalidArgument, "module %s is empty; send a WebAssembly module as the request body", name)
	}
	heap, err := c.heap(sha256.Sum256(b))
	if err != nil {
		return err
	}
	// The route's long default is for storing and compiling a large module, not for waiting on a directory without a majority.
	if c.query.Get("timeout") == "" {
		soon, cancel := context.WithTimeout(c.r.Context(), defaultTimeout)
		_, err := c.s.cfg.Heap.Jobs(soon)
		cancel()
		if message.CodeOf(err) == message.Unavailable {
			return fmt.Errorf("cannot add job %s: %w", name, err)
		}
	}
	ctx, cancel := c.context()
	defer cancel()
	added, err := heap.AddJob(ctx, name, b)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, added)
}

func (c *call) dropJob() error {
	name, err := c.module()
	if err != nil {
		return err
	}
	if _, err := c.object(); err != nil {
		return err
	}
	heap, err := c.heap()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.DropJob(ctx, name); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}
