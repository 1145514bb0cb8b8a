package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// jobsFeature describes the commands of this package to the shell.
func jobsFeature() Feature {
	return Feature{
		Verbs:    []verb{jobVerb()},
		Groups:   map[string][]string{"jobs": {"job"}},
		Complete: map[string]func(completion) []string{"JOB": offer(jobNames), "MODULE": offer(moduleNames), "INPUT": offer(inputNames)},
		Files:    map[string]FileUse{"job add": FileSafe},
		Values: map[string]string{
			"JOB":    "sum, count, grep, sha256 or a module that you added, as listed by `job ls`",
			"MODULE": "a job name of up to 64 characters (letters, digits, -, _ and .) that starts with a letter or digit",
			"INPUT":  "a heap address, _, or a register number. Write heap:A or reg:N to be explicit",
			"--args": "arguments for the job, as JSON",
		},
	}
}

// jobsHeap is what these commands need of a cluster, in addition to repl.Heap.
type jobsHeap interface {
	// ListRegisters lists by address. Fewer than most means that there are no more.
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, most int) ([]client.RegisterEntry, error)
	RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error)
	AddJob(ctx context.Context, name string, module []byte) (message.Job, error)
	DropJob(ctx context.Context, name string) error
	// Jobs lists the modules, without the built-in jobs.
	Jobs(ctx context.Context) ([]message.Job, error)
}

func (s *Shell) jobsHeap() jobsHeap {
	h := s.opt.Heap.(jobsHeap)
	if s.begun != nil {
		return jobsTx{h, s.begun}
	}
	return h
}

// jobsTx is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type jobsTx struct {
	jobsHeap
	tx *begun
}

func (b jobsTx) RunJob(context.Context, message.JobRequest) (message.JobResult, error) {
	return message.JobResult{}, apart("run a job")
}
